// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"testing"
	"time"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// TestUpgradeUnderApplications upgrades both hosts in turn, while PHP sessions, Sidekiq and BullMQ run on each without retries.
func TestUpgradeUnderApplications(t *testing.T) {
	packages := packagesForSystemd(t, "/usr/bin/php", "/usr/bin/sidekiq", "/usr/bin/node")
	modules := filepath.Join(t.TempDir(), "node_modules.tar")
	if said, err := exec.Command("tar", "-C", lab.Tool(t, "queues/node"), "-cf", modules, "node_modules").CombinedOutput(); err != nil {
		lab.Missing(t, "needs the job queues that .ci/run full install provides: "+string(said))
	}
	out := boot(t, "boot.sh", "restart.sh", append(packages, modules,
		"testdata/applications/sessions.php", "testdata/applications/sidekiq.rb", "testdata/applications/bullmq.js")...)
	expectSaid(t, out, "upgraded to 1.1.0 and 1.1.0, with 0 connections lost", "0 errors, 0 jobs repeated, 0 lost", "end")
	t.Log(regexp.MustCompile("figures: .*").FindString(out))
}

// TestConnectionsUnderSystemd checks which connections outlast a restart, a stop, a crash, a failed start and a rollback.
func TestConnectionsUnderSystemd(t *testing.T) {
	packages := packagesForSystemd(t, "/usr/bin/php", "/usr/bin/openssl")
	earlier := filepath.Join(t.TempDir(), "earlier")
	if err := copyFile(release.Latest().Program(t), earlier, 0o755, time.Now()); err != nil {
		t.Fatal(err)
	}
	out := boot(t, "boot.sh", "restart.sh", append(packages, earlier, "testdata/applications/through.php")...)
	expectSaid(t, out, "many: 5000 kept\n", "reloaded systemd: 2 kept\n", "stopped: 2 closed, refuses 1",
		"unix socket: 2 kept, PONG", "crashed: PONG, PONG", "other port: 2 closed, refuses 1, PONG", "socket files after a stop: 0",
		"TLS: 2 closed, beside it 2 kept\n", "failed start: 2 closed, refuses 1, after echo", "failed start: 2 closed, refuses 1, after chmod", "behind its socket: 2 kept\n",
		"earlier program: 2 kept, PONG", "and back: 2 kept, then 2 kept\n", "left: 2 closed, refuses 1, inactive",
		"instance: 2 kept\n", "weights: 1000 1000 1000", "instance left: refuses 1, inactive, disabled", "end")
}

// packagesForSystemd returns the .deb of two versions, if this machine can boot a systemd and has some further programs.
func packagesForSystemd(t *testing.T, programs ...string) []string {
	t.Helper()
	if os.Getuid() != 0 {
		lab.Missing(t, "needs root")
	}
	for _, file := range append(programs, "/lib/systemd/systemd", "/usr/bin/dbus-daemon", "/usr/bin/dpkg", "/usr/bin/redis-cli") {
		if _, err := os.Stat(file); err != nil {
			lab.Missing(t, "needs "+file+", which .ci/run full install provides")
		}
	}
	old, next := versions(t)
	return []string{filepath.Join(old, "lateral_1.0.0_amd64.deb"), filepath.Join(next, "lateral_1.1.0_amd64.deb")}
}
