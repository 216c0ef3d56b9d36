// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"bytes"
	"fmt"
	"strings"
	"testing"
	"time"

	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/redistest"
	"lateral/internal/testutil/respconn"
)

// versionedLibrary returns a library whose functions reply with its version.
func versionedLibrary(version int) string {
	return fmt.Sprintf(`#!lua name=app
redis.register_function{function_name='version', callback=function() return %d end, flags={'no-writes'}}
redis.register_function('store', function(keys) redis.call('set', keys[1], %[1]d) return %[1]d end)`, version)
}

func expectLibraryVersion(c *cluster.Cluster, version int) {
	c.T.Helper()
	for _, host := range c.Running() {
		conn, want := c.Client(host), fmt.Sprint("#", version)
		conn.Expect(want, "FCALL_RO", "version", "0")
		conn.Expect(want, "FCALL", "store", "1", "k")
		if got := conn.Words("FUNCTION LIST WITHCODE"); !strings.Contains(got, versionedLibrary(version)) {
			c.T.Errorf("FUNCTION LIST on host %d = %s, want version %d", host, got, version)
		}
	}
}

func expectReplyStart(conn *respconn.Conn, want string, args ...string) {
	conn.T.Helper()
	if got := conn.Do(args...); !strings.HasPrefix(got, want) {
		conn.T.Errorf("%.200q = %s, want %s…", args, got, want)
	}
}

func TestLibrariesSurviveFlushesAndFailures(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Run("FUNCTION FLUSH")
		replica.Expect("app", "FUNCTION", "LOAD", versionedLibrary(1))
		replica.Run("FLUSHALL", "SCRIPT FLUSH")
		c.PowerFail(1, 2)
		c.Boot(1, 2)
		expectLibraryVersion(c, 1)

		// A host that was down during FUNCTION LOAD must have the new library when it later becomes the primary.
		first := c.AwaitPrimary()
		c.Kill(first)
		c.Client(3-first).Expect("app", "FUNCTION", "LOAD", "REPLACE", versionedLibrary(2))
		c.Boot(first)
		c.Stop(3 - first)
		expectLibraryVersion(c, 2)
		c.Boot(3-first, 3)
		expectLibraryVersion(c, 2)

		c.Stop(3)
		c.Client(1).Run("FUNCTION DELETE app")
		c.Boot(3)
		c.Client(3).Expect("[]", "FUNCTION", "LIST")
	})
}

// A host that has missed a load must have the library on disk before it becomes the only host. Here its first
// attempt to store the library fails, and it crashes before the next regular attempt.
func TestMissedLibrarySurvivesACrashAfterCatchingUp(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		hasLibrary := func() error {
			if stats := c.Client(2).Do("FUNCTION", "STATS"); !strings.Contains(stats, "libraries_count #1") {
				return fmt.Errorf("FUNCTION STATS = %s, want one library", stats)
			}
			return nil
		}
		c.Isolate(2)
		c.Client(1).Expect("app", "FUNCTION", "LOAD", versionedLibrary(1)+strings.Repeat(" ", 200_000))
		c.Disks[2].SetCapacity(c.Disks[2].Used() + 100_000)
		c.Heal()
		lab.Eventually(t, time.Minute, hasLibrary)
		c.Disks[2].SetCapacity(0)
		c.AwaitReady(2)
		c.Stop(1)
		c.Kill(2)
		c.Boot(2)
		expectLibraryVersion(c, 1)
	})
}

func TestEveryHostRunsAnAcknowledgedLibrary(t *testing.T) {
	clustertest.WithLights(t, 2, func(c *cluster.Cluster) {
		c.Delay(1, 2, 10*time.Millisecond)
		for _, host := range c.Running() {
			c.Client(host).Expect("app", "FUNCTION", "LOAD", "REPLACE", versionedLibrary(host))
			expectLibraryVersion(c, host)
		}
		for _, host := range []int{2, 3} {
			isolated := c.Client(host)
			c.Isolate(host)
			c.Client(1).Expect("app", "FUNCTION", "LOAD", "REPLACE", versionedLibrary(10+host))
			isolated.Send("FCALL_RO", "version", "0")
			time.Sleep(100 * time.Millisecond)
			c.Heal()
			if got, want := isolated.Receive(), fmt.Sprint("#", 10+host); got != want && !strings.HasPrefix(got, "-LOADING") {
				t.Errorf("FCALL_RO on the partitioned host %d = %s, want %s", host, got, want)
			}
			c.AwaitReady(host)
			expectLibraryVersion(c, 10+host)
		}
	})
}

func TestOnlyOneConcurrentLoadGetsAFunctionName(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		conns, loaded := []*respconn.Conn{c.Client(1), c.Client(2), c.Client(3)}, 0
		for i, conn := range conns {
			conn.Send("FUNCTION", "LOAD", strings.Replace(versionedLibrary(i), "app", fmt.Sprint("app", i), 1))
		}
		for _, conn := range conns {
			if conn.Receive() != "-ERR Function version already exists" {
				loaded++
			}
		}
		if loaded != 1 {
			t.Errorf("%d loads were not refused, want 1", loaded)
		}
	})
}

func TestLibraryChangesInTransactions(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		for _, host := range c.Running() {
			conn := c.Client(host)
			queue := func(version int) {
				conn.Run("MULTI")
				conn.Expect("QUEUED", "FUNCTION", "LOAD", "REPLACE", versionedLibrary(version))
				conn.Run("FCALL store 1 k")
			}
			queue(host)
			conn.Expect(fmt.Sprintf("[app #%d]", host), "EXEC")
			expectLibraryVersion(c, host)

			conn.Run("WATCH k", "SET k changed")
			queue(8)
			conn.Expect("nil", "EXEC")
			queue(9)
			conn.Do("SET", strings.Repeat("k", 70_000), "v")
			expectReplyStart(conn, "-EXECABORT", "EXEC")
			expectLibraryVersion(c, host)
		}
	})
}

func TestLibraryChangesNeedReplicas(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		replica := c.Client(2)
		replica.Expect("app", "FUNCTION", "LOAD", versionedLibrary(1))
		replica.Run("CONFIG SET min-replicas-to-write 2")
		expectReplyStart(replica, "-NOREPLICAS", "FUNCTION", "FLUSH")
		expectReplyStart(replica, "-NOREPLICAS", "FCALL", "store", "1", "k")
		replica.Expect("#1", "FCALL", "version", "0")
	})
}

// The read-only user must be denied every command that may write, including EVAL and FCALL. Its ACL rules are not
// checked again inside a script that is forwarded to the primary.
func TestReaderRunsNothingThatMayWrite(t *testing.T) {
	reader := resp.Catalog().Reader()
	for _, cmd := range resp.Rows() {
		for _, first := range append(cmd.Subcommands(), "0") {
			args := bytes.Fields([]byte(cmd.Name + " " + first + " 0 0 0 0 0 0 0"))
			if (cmd.Replicates() || cmd.ChangesLibraries(args)) && reader.Check(0, cmd, args) == nil {
				t.Errorf("the reader may run %s %s", cmd.Name, first)
			}
		}
	}
}

// countingLibrary counts in a variable. Its function "slow" counts first, and then takes long enough to
// be stopped and repeated within a forwarded pipeline.
const countingLibrary = `#!lua name=counter
local n = 0
local function count(keys) n = n + 1 if keys[1] then redis.call('llen', keys[1]) end return n end
redis.register_function('count', count)
redis.register_function{function_name='count_ro', callback=count, flags={'no-writes'}}
redis.register_function{function_name='peek', callback=function() return n end, flags={'no-writes'}}
redis.register_function('fail', function() n = n + 1 error('failed') end)
redis.register_function('slow', function() n = n + 1 for i = 1, 3e6 do end return n end)`

// A library has one set of variables, whichever host a client uses.
func TestLibraryVariablesAsRedis(t *testing.T) {
	theirs, hosts := respconn.Dial(t, redistest.Redis74.Start(t).Addr()), orderedPair(t)
	requests := []string{"FCALL count 0", "FCALL_RO peek 0", "FCALL peek 0", "FCALL_RO count_ro 0", "FCALL count 1 k", "FCALL fail 0",
		"MULTI|FCALL count 0|FCALL_RO peek 0|EXEC", "MULTI|GET k|FCALL_RO count_ro 0|EXEC", "FLUSHALL", "SET k v|FCALL slow 0|DEL k"}
	for _, loader := range hosts {
		load := []string{"FUNCTION", "LOAD", "REPLACE", countingLibrary}
		loader.Expect(theirs.Do(load...), load...)
		for _, request := range requests {
			for i, ours := range hosts {
				pipeline := append(strings.Split(request, "|"), "FCALL_RO peek 0")
				if got, want := ours.Try(pipeline...), theirs.Try(pipeline...); got != want {
					t.Errorf("%s on host %d = %s, want %s", pipeline, i+1, got, want)
				}
			}
		}
	}
}

// A call that misses a key in memory is repeated after the key has been fetched, and must count once.
func TestRepeatedCallChangesVariablesOnce(t *testing.T) {
	replica := backedSite(t, redistest.Start(t)).client(1, "0")
	replica.Expect("counter", "FUNCTION", "LOAD", strings.Replace(countingLibrary, "if keys[1] then redis.call('llen', keys[1]) end", "redis.call('llen', 'l' .. n)", 1))
	writeLists(replica, 10, "a")
	for n := 1; n <= 20; n++ {
		replica.Expect(fmt.Sprint("#", n), "FCALL", "count", "0")
	}
}

func TestLibraryVariablesFollowThePrimary(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		c.Client(1).Expect("counter", "FUNCTION", "LOAD", countingLibrary)
		light := c.Client(3)
		light.Expect("#1", "FCALL", "count", "0")
		light.Expect("#2", "FCALL_RO", "count_ro", "0")
		light.Expect("#2", "FCALL_RO", "peek", "0")
		// The first primary must not bring its old values back when it regains the role.
		for range 2 {
			if _, err := c.Nodes[c.AwaitPrimary()].Failover(c.T.Context(), ""); err != nil {
				c.T.Fatal(err)
			}
			light.Expect("#1", "FCALL", "count", "0")
		}
	})
}
