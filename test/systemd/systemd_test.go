// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package systemd

import (
	"strings"
	"testing"

	"lateral/internal/testutil/packagetest"
)

// TestSystemd boots systemd as process 1 in an overlay file system, and operates the package with the
// units' real settings.
func TestSystemd(t *testing.T) {
	t.Parallel()
	packagetest.NeedSystemd(t, "/usr/bin/networkctl", "/usr/bin/nsenter", "/usr/bin/redis-server")
	packages := packagetest.Debs(t)
	t.Run("instances", func(t *testing.T) { testInstances(t, packages) })
	t.Run("default", func(t *testing.T) { testDefaultService(t, packages) })
}

// testDefaultService takes lateral.service from its installation to a cluster, through a reboot, and to its purge.
func testDefaultService(t *testing.T, packages []string) {
	t.Parallel()
	out := packagetest.Boot(t, "reboot.sh", "default.sh", packages...)
	packagetest.ExpectSaid(t, out,
		"port taken: inactive, disabled, advice 1", "doctor names the holder", "on another port PONG", "purged: 0 left",
		"policy: inactive, enabled", "installed: active, enabled, PONG, next steps 2", "listens on 127.0.0.1:6379\n",
		"ports: tcp 127.0.0.1 6379\n", "standalone: doctor 0, check 0",
		"unreadable password: 2", "closed directory: 2", "read-only directory: 2", "hidden directory: 2",
		"a stranger is refused", "a client gets PONG, and no secret", "behind its socket: PONG",
		"invited: lateral 600, active", "alone: doctor 0", "the other host has before", "first host: doctor 0, check 0, cluster 0",
		"ports: tcp * 7462", "rebooted: active, before, after", "the other host is back with after",
		"upgrade advises 1, runs 1.0.0", "removed: inactive, kept cache.ccf cluster.secret\n", "purged again: 0 left",
		"joined: active, enabled, has after", "joined host: doctor 0, check 0",
		"left: inactive, disabled, the other misses 0", "its socket: inactive, disabled, ping 1", "activated all the same: LOADING, status 1",
		"back: active, has after", "first of two: join 0, again 0, ready 1", "founded: 0 bytes", "end")
}

func testInstances(t *testing.T, packages []string) {
	t.Parallel()
	out := packagetest.Boot(t, "boot.sh", "systemd.sh", packages...)
	for _, not := range []string{"r can be written to", "c can be written to", "b can be written to", "networkd did not configure it", "started with a broken file"} {
		for line := range strings.Lines(out) {
			if strings.HasPrefix(line, "## ") && strings.Contains(line, not) {
				t.Errorf("unexpected output: %s", line)
			}
		}
	}
	packagetest.ExpectSaid(t, out,
		"keygen gives it to lateral 600", "config check: 2, 1", "doctor: 2, 1", "flags: 2, 1",
		"an upgrade leaves the default service inactive and disabled",
		"boots systemd ", "user lateral:/:/usr/sbin/nologin", "knows lateral@.service disabled enabled", "without files: inactive, no",
		"fails: 2, do chown ", "is active running, enabled enabled", "kept by networkd: 224.0.0.0/8 dev eth0 proto static scope link  for ip route add 224.0.0.0/8 dev eth0",
		`linked "complete":true`, "down, do networkctl up eth0", `up, and "check":"multicast-route","severity":"ok"`,
		"doctor sees 0 failures, keygen 1", "runs as lateral CapEff=0000000000000000 NoNewPrivs=1 Seccomp=2", "its state can be written to, lateral 700", "the other host has v",
		"warnings: some, 0 that are none, 0 with a number", "killed, and back with v", "watched, and left alone", "stuck, and started again",
		"restarted behind its socket, and ready", "each command counted once, 0 errors",
		"upgraded 1.1.0, runs 1.0.0", "restarted 1.1.0", "stopped success 0 and the other one active, sockets a.resp a.sock a.view", "goodbye",
		"broken: 1", "bad flag: 1", "removed, and inactive, cache.ccf is kept", "end")
}
