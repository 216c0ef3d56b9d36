// SPDX-License-Identifier: Apache-2.0

package remote

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	"lateral/internal/testutil/auxtest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
)

// restartSentinel restarts a Sentinel with a new configuration that has the given master and config epoch.
// The quorum is unreachably high, so that the Sentinel starts no failover.
func restartSentinel(t *testing.T, sentinel, master *redistest.Server, epoch int) {
	sentinel.Kill()
	config := fmt.Sprintf("port %d\nbind 127.0.0.1\nsentinel monitor mymaster 127.0.0.1 %d 9\nsentinel config-epoch mymaster %d\n", sentinel.Port, master.Port, epoch)
	if err := os.WriteFile(filepath.Join(sentinel.Dir, "sentinel.conf"), []byte(config), 0o600); err != nil {
		t.Fatal(err)
	}
	sentinel.Start()
}

// awaitConnections calls check repeatedly until s has accepted count more connections from other clients.
func awaitConnections(s *redistest.Server, count int, check func()) {
	lastID := func() int {
		id, _ := strconv.Atoi(s.CLI("CLIENT", "ID"))
		return id
	}
	goal := lastID() + count
	s.Until("it has been asked for the masters", func() bool {
		check()
		goal++
		return lastID() >= goal
	})
}

// The remote tier uses the master with the highest config epoch, even while only an outdated Sentinel
// answers. It returns to the old master once all Sentinels report that master, and then ignores the stale
// data there.
func TestOutdatedSentinel(t *testing.T) {
	t.Parallel()
	old, _, sentinels := redistest.Sentinel(t, 2, "", "")
	promoted := redistest.Start(t)
	sentinels[1].Kill()
	restartSentinel(t, sentinels[0], old, 0)
	c := quick(sentinels[0].Addr(), sentinels[1].Addr())
	c.Master = "mymaster"
	r := run(t, c, false).works()
	r.put("k", "old")
	r.flush()
	uses := func(s *redistest.Server) func() bool {
		return func() bool { return r.Status().Works && slices.Equal(r.Status().Tracked, []string{s.Addr()}) }
	}

	restartSentinel(t, sentinels[1], promoted, 1)
	r.until("the new master is used", uses(promoted))
	r.put("k", "new")
	r.flush()
	sentinels[1].Stop()
	awaitConnections(sentinels[0], 3, func() {
		if got := r.get("k"); got != "new" {
			t.Fatalf("k = %q while only the outdated Sentinel answers, want %q", got, "new")
		}
	})

	restartSentinel(t, sentinels[1], old, 0)
	r.until("the rebuilt deployment is used", uses(old))
	if got := r.get("k"); got != "" {
		t.Errorf("k = %q after a return to the old master, want a miss", got)
	}
}

// After a Redis Cluster failover, the remote tier does not read from an old master that restarts in
// isolation and still claims its slots.
func TestOutdatedClusterNode(t *testing.T) {
	t.Parallel()
	nodes := redistest.Valkey9.Cluster(t, 3, true, "--cluster-node-timeout", "60000")
	old, promoted := nodes[0], nodes[3]
	r := run(t, quick(old.Addr(), nodes[1].Addr()), false).works()
	const key = "{b}" // hash slot 3300, which the first master owns
	r.put(key, "old")
	r.flush()
	old.CLI("SAVE")
	old.Kill()
	promoted.CLI("CLUSTER", "FAILOVER", "TAKEOVER")
	r.until("the new master is used", func() bool { return r.Status().Works && slices.Contains(r.Status().Tracked, promoted.Addr()) })
	r.put(key, "new")
	r.flush()

	// Isolate the old master by giving it wrong cluster bus ports, so that it cannot learn of the failover.
	file := filepath.Join(old.Dir, "nodes.conf")
	text, err := os.ReadFile(file)
	if err == nil {
		err = os.WriteFile(file, regexp.MustCompile(`@\d+`).ReplaceAll(text, fmt.Append(nil, "@", lab.Port(t))), 0o600)
	}
	if err != nil {
		t.Fatal(err)
	}
	old.Args = append(old.Args, "--cluster-port", strconv.Itoa(lab.Port(t)))
	old.Start()
	old.Until("it serves its old value", func() bool { return strings.Contains(old.TryCLI("HVALS", "lateral:aux:"+key), "old") })

	// While the other nodes are down, the client can get a layout only from the old master.
	for _, s := range nodes[1:] {
		s.Kill()
	}
	awaitConnections(old, 40, func() {
		if e, found, _ := r.Fetch(t.Context(), auxtest.Region, key); found {
			t.Fatalf("a read returns %q from the old master, want an error", e.Value.Bytes)
		}
	})
	if st := r.Status(); st.Works || !strings.Contains(st.Why, "not newer than the known master") {
		t.Errorf("status = %+v, want a failure that explains the epochs", st)
	}
}

// SENTINEL MONITOR starts at epoch 0, so the epochs cannot confirm a master that an operator has assigned.
// The remote tier follows it even while another Sentinel is down.
func TestReassignedSentinel(t *testing.T) {
	t.Parallel()
	old, _, sentinels := redistest.Sentinel(t, 2, "", "")
	assigned := redistest.Start(t)
	sentinels[1].Kill()
	restartSentinel(t, sentinels[0], old, 0)
	c := quick(sentinels[0].Addr(), sentinels[1].Addr())
	c.Master = "mymaster"
	r := run(t, c, false).works()

	restartSentinel(t, sentinels[0], assigned, 0)
	r.until("the assigned master is used", func() bool {
		st := r.Status()
		return st.Works && slices.Equal(st.Tracked, []string{assigned.Addr()})
	})
}

// A tier whose only address is a replica reads from that replica.
func TestReadsFromAReplica(t *testing.T) {
	t.Parallel()
	replica := redistest.Start(t)
	replica.CLI("SET", "lateral:aux:k", "v")
	replica.CLI("REPLICAOF", "127.0.0.1", strconv.Itoa(lab.Port(t)))
	c := quick(replica.Addr())
	c.GetOnly = true
	if got := run(t, c, false).works().get("k"); got != "v" {
		t.Errorf("get from a replica = %q, want v", got)
	}
}
