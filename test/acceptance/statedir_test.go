// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package acceptance

import (
	"strings"
	"syscall"
	"testing"

	"lateral/internal/testutil/lab"
)

// A service refuses to start with a read-only state directory. With a full one, it reports the
// problem, refuses writes, answers reads, and recovers when space is freed.
func TestFullStateDirectory(t *testing.T) {
	n := newKeepers(t, 1, "")[0]
	n.Run("mount", "-t", "tmpfs", "-o", "size=4m,ro", "none", n.Path("state"))
	n.Launch()
	n.Proc.WaitLine("read-only file system", lab.MaxWait)
	n.Proc.WaitLine("--dir", lab.MaxWait)
	if status := n.AwaitExit(); status != 2 {
		t.Errorf("with a read-only directory the exit status is %d", status)
	}

	n.Run("mount", "-o", "remount,rw", n.Path("state"))
	fill := func() { n.Run("sh", "-c", "! head -c 8M /dev/zero > state/ballast") }
	n.start()
	n.AwaitReady()
	n.writeSessions(orderedDB, 0, 100)
	fill()
	n.AwaitOutput("mesh --json", 1, `"kind": "disk"`)
	n.AwaitOutput("status", 1, "MISCONF")
	n.AwaitOutput("ready", 0, "no space left")
	n.AwaitOutput("stats", 0, "no space left")
	if err := n.dbs[orderedDB].Set(t.Context(), "k", "v", 0).Err(); err == nil || !strings.HasPrefix(err.Error(), "MISCONF ") {
		t.Errorf("SET on a full disk = %v, want MISCONF", err)
	}
	n.expectSessions(orderedDB, 0, 100)

	n.Run("rm", "state/ballast")
	n.AwaitOutput("mesh --json", 0, `"complete": true`)
	n.AwaitHealthy()
	n.writeSessions(orderedDB, 100, 200)
	n.Proc.Kill()
	n.start()
	n.AwaitReady()
	n.expectSessions(orderedDB, 0, 200)

	fill()
	n.Proc.Signal(syscall.SIGTERM)
	n.AwaitExit()
	n.start() // the disk is still full
	n.AwaitReady()
	n.expectSessions(orderedDB, 0, 200)
}

// If the host that stopped last stays down, its outdated peer waits until an operator forces a
// takeover.
func TestMissingHost(t *testing.T) {
	nodes := newKeepers(t, 2, "")
	a, b := nodes[0], nodes[1]
	a.start()
	b.start()
	a.Lateral("mesh", "--wait", "1m", "--nodes", "2")
	a.AwaitReady()
	b.AwaitReady()
	b.writeSessions(orderedDB, 0, 10)
	for _, n := range nodes {
		n.Proc.Signal(syscall.SIGTERM)
		if status := n.AwaitExit(); status != 0 {
			t.Fatalf("%s ends with status %d", n.Name, status)
		}
	}
	a.Run("sed", "-i", "s/PersistWait=10m/PersistWait=1s/; /LinkTimeout=2m/d", "cache.ccf")
	a.start()
	name := b.Name + "/web"
	a.AwaitOutput("ready", 1, name)
	a.AwaitReport("status", 1, "host-outdated", name)
	a.AwaitOutput("takeover", 1, "--yes")
	a.Lateral("takeover", "--yes")
	a.AwaitReady()
	a.expectSessions(orderedDB, 0, 10)
	if out := a.Lateral("mesh"); strings.Contains(out, name) {
		t.Errorf("lateral mesh still lists the host that the takeover has removed:\n%s", out)
	}
}

// With both Persist and a disk tier, a restart restores the keys in memory and the keys evicted to the
// tier.
func TestPersistWithDiskTier(t *testing.T) {
	n := newKeepers(t, 1, `jcs.region.Plain=DC,LTCP
jcs.region.Plain.cacheattributes.MaxObjects=50
jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory
jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes
jcs.auxiliary.DC.attributes.DiskPath=tier
`)[0]
	n.start()
	n.AwaitReady()
	n.writeSessions(replicatedDB, 0, 200)
	deleted := []string{sessionKey(0), sessionKey(199)}
	must(t, n.dbs[replicatedDB].Del(t.Context(), deleted...).Err())
	n.Proc.Signal(syscall.SIGTERM)
	if status := n.AwaitExit(); status != 0 {
		t.Fatalf("exit status %d", status)
	}
	n.start()
	n.AwaitReady()
	n.expectSessions(replicatedDB, 1, 199)
	if found, err := n.dbs[replicatedDB].Exists(t.Context(), deleted...).Result(); found != 0 || err != nil {
		t.Errorf("%d deleted keys are back: %v", found, err)
	}
}

func (n *keeper) writeSessions(db, from, to int) {
	n.T.Helper()
	for i := from; i < to; i++ {
		must(n.T, n.dbs[db].Set(n.T.Context(), sessionKey(i), sessionValue(sessionKey(i)), 0).Err())
	}
}

func (n *keeper) expectSessions(db, from, to int) {
	n.T.Helper()
	for i := from; i < to; i++ {
		if got, err := n.dbs[db].Get(n.T.Context(), sessionKey(i)).Result(); got != sessionValue(sessionKey(i)) {
			n.T.Fatalf("%s has %q in %s: %v", n.Name, got, sessionKey(i), err)
		}
	}
}
