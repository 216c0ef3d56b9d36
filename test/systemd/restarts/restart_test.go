// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package restarts

import (
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/packagetest"
	"lateral/internal/testutil/release"
)

// TestUpgradeUnderApplications upgrades both hosts in turn, while PHP sessions, Sidekiq and BullMQ run on each without retries.
func TestUpgradeUnderApplications(t *testing.T) {
	packagetest.NeedSystemd(t, "/usr/bin/php", "/usr/bin/sidekiq", "/usr/bin/node")
	packages := packagetest.Debs(t)
	modules := filepath.Join(t.TempDir(), "node_modules.tar")
	if said, err := exec.Command("tar", "-C", lab.Tool(t, "queues/node"), "-cf", modules, "node_modules").CombinedOutput(); err != nil {
		lab.Missing(t, "needs the job queues that .ci/run install provides: "+string(said))
	}
	out := packagetest.Boot(t, "boot.sh", "restart.sh", append(packages, modules,
		"testdata/applications/sessions.php", "testdata/applications/sidekiq.rb", "testdata/applications/bullmq.js")...)
	packagetest.ExpectSaid(t, out, "upgraded to 1.1.0 and 1.1.0, with 0 connections lost", "0 errors, 0 jobs repeated, 0 lost", "end")
	t.Log(regexp.MustCompile("figures: .*").FindString(out))
}

// TestConnectionsUnderSystemd checks which connections outlast a restart, a stop, a crash, a failed start and a rollback.
func TestConnectionsUnderSystemd(t *testing.T) {
	packagetest.NeedSystemd(t, "/usr/bin/php", "/usr/bin/openssl")
	packages := packagetest.Debs(t)
	earlier := filepath.Join(t.TempDir(), "earlier")
	if err := packagetest.CopyFile(release.Latest().Program(t), earlier, 0o755); err != nil {
		t.Fatal(err)
	}
	out := packagetest.Boot(t, "boot.sh", "restart.sh", append(packages, earlier, "testdata/applications/through.php")...)
	packagetest.ExpectSaid(t, out, "many: 5000 kept\n", "reloaded systemd: 2 kept\n", "stopped: 2 closed, refuses 1",
		"unix socket: 2 kept, PONG", "crashed: PONG, PONG", "other port: 2 closed, refuses 1, PONG", "socket files after a stop: 0",
		"TLS: 2 closed, beside it 2 kept\n", "failed start: 2 closed, refuses 1, after echo", "failed start: 2 closed, refuses 1, after chmod", "behind its socket: 2 kept\n",
		"earlier program: 2 kept, PONG", "and back: 2 kept, then 2 kept\n", "left: 2 closed, refuses 1, inactive",
		"instance: 2 kept\n", "weights: 1000 1000 1000", "instance left: refuses 1, inactive, disabled", "end")
}
