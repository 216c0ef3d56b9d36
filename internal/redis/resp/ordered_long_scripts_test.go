// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
)

func expectPrefix(t *testing.T, got, want string) {
	t.Helper()
	if !strings.HasPrefix(got, want) {
		t.Errorf("got %.200s, want %s", got, want)
	}
}

// expectEverywhere checks the keys in each host's memory, and then restarts each host alone to check its files.
func expectEverywhere(c *cluster.Cluster, want string) {
	c.T.Helper()
	time.Sleep(2 * time.Second)
	hosts := cluster.UpTo(len(c.Nodes))
	for _, host := range hosts {
		clustertest.ExpectContents(c.Client(host), want)
	}
	for _, host := range hosts {
		c.Kill(host)
	}
	for _, host := range hosts {
		c.Start(host)
		if err := clustertest.OrderOf(c.Nodes[host]).Views.Takeover(c.T.Context()); err != nil {
			c.T.Fatal(err)
		}
		c.AwaitReady(host)
		clustertest.ExpectContents(c.Client(host), want)
		c.Kill(host)
	}
}

func TestLongScriptRunsToItsEnd(t *testing.T) {
	for origin := 1; origin <= 2; origin++ {
		clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
			runs := c.Client(origin)
			runs.Run("RPUSH from job")
			runs.Send("EVAL", withNap+"local job = redis.call('lpop', 'from') nap(20000) return redis.call('rpush', 'to', job)", "0")
			time.Sleep(time.Second)
			waiting := []*respconn.Conn{c.Client(1), c.Client(2)}
			for _, w := range waiting {
				w.Send("SET", "refused", "1")
			}
			for _, w := range waiting {
				expectPrefix(t, w.Receive(), "-BUSY")
				clustertest.Dialogue(w, "GET k -> -BUSY", "PING -> -BUSY", "MULTI -> OK", "EXEC -> -EXECABORT Transaction discarded because of: BUSY")
			}
			for _, h := range c.Nodes {
				expectPrefix(t, h.Status().Order.Problem, "a script on")
			}
			expectPrefix(t, runs.Receive(), "#1")
			runs.Expect("PONG", "PING")
			if primary := c.AwaitPrimary(); primary != 1 {
				t.Errorf("primary = h%d, want h1", primary)
			}
			expectEverywhere(c, "to=[job]")
		})
	}
}

const endless = withNap + `redis.call('lpop', 'list') redis.call('publish', 'news', 1) redis.call('flushdb')
while true do redis.call('incr', 'n') nap(10) end`

func TestEndlessScriptIsKilledFromAnyHost(t *testing.T) {
	for _, hosts := range [][2]int{{1, 1}, {1, 2}, {2, 1}, {2, 2}, {2, 3}} {
		clustertest.InPersistentCluster(t, max(2, hosts[1]), func(c *cluster.Cluster) {
			runs, kills, listens := c.Client(hosts[0]), c.Client(hosts[1]), c.Client(1)
			runs.Run("RPUSH list a b", "SET n 1", "MULTI", "SET queued 1")
			listens.Run("SUBSCRIBE news")
			runs.Expect("QUEUED", "EVAL", endless, "0")
			runs.Send("EXEC")
			time.Sleep(8 * time.Second)
			clustertest.Dialogue(kills, "SCRIPT KILL -> OK", "GET n -> 1", "SCRIPT KILL -> -NOTBUSY")
			expectPrefix(t, runs.Receive(), "-EXECABORT Transaction discarded because of: Script killed by user")
			runs.Run("PUBLISH news 2")
			expectPrefix(t, listens.Receive(), "[message news 2]")
			expectEverywhere(c, "list=[a b]; n=1")
		})
	}
}

func TestEndlessScriptEndsWithItsHost(t *testing.T) {
	for _, end := range []func(*cluster.Cluster, int){(*cluster.Cluster).Stop, (*cluster.Cluster).Kill} {
		clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
			runs := c.Client(1)
			runs.Run("RPUSH list a b", "SET n 1")
			runs.Send("EVAL", endless, "0")
			time.Sleep(8 * time.Second)
			end(c, 1)
			c.AwaitPrimary()
			c.Boot(1)
			expectEverywhere(c, "list=[a b]; n=1")
		})
	}
}

func TestStopEndsAForwardedScript(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		runs := c.Client(2)
		runs.Send("EVAL", endless, "0")
		time.Sleep(8 * time.Second)
		c.Stop(1)
		expectPrefix(t, runs.Receive(), "-ERR the script was aborted because the host is stopping")
		runs.Expect("#1", "INCR", "n")
	})
}

// SCRIPT KILL on the primary stops an endless read-only script sent to a replica. If the script kept running on
// the replica, it would block replication and the kill request.
func TestEndlessReadOfAReplicaIsKilledFromThePrimary(t *testing.T) {
	script := []string{"EVAL_RO", withNap + "while true do nap(10) end", "0"}
	for _, before := range [][]string{{"PING"}, {"HELLO 3", "CLIENT TRACKING on"}, {"MULTI"}, {"MULTI", "CLIENT ID"}} {
		clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
			runs, kills := c.Client(2), c.Client(1)
			runs.Run(before...)
			runs.Send(script...)
			if before[0] == "MULTI" {
				runs.Receive()
				runs.Send("EXEC")
			}
			time.Sleep(50 * time.Millisecond)
			kills.Do("SET", "k", "1")
			time.Sleep(20 * time.Second)
			kills.Expect("OK", "SCRIPT", "KILL")
			if got := runs.Receive(); !strings.Contains(got, "Script killed") {
				t.Errorf("script after %q = %s, want Script killed", before, got)
			}
			runs.Expect("#1", "INCR", "n")
		})
	}
}

func TestFullRegionRefusesAWholeTransaction(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("MSET a 1 b 1")
		expectPrefix(t, client.Try("MULTI", "INCR a", "DEL absent", "SET lock 1 EX 60", "EXEC"), "-EXECABORT")
		expectPrefix(t, client.Try("MULTI", "DEL b", "SET lock 1 EX 60", "EXEC"), "[#1 OK]")
		clustertest.ExpectContents(client, "a=1; lock=1")
	}, func(c *cluster.Options) {
		c.File = cluster.Same(clustertest.OrderedFile + "jcs.region.A.cacheattributes.MaxObjects=2\n")
	})
}

// Writes pipelined before a slow script are acknowledged separately, so they do not run again after a failover.
func TestPipelineBeforeASlowScriptRunsOnce(t *testing.T) {
	clustertest.InPersistentCluster(t, 2, func(c *cluster.Cluster) {
		client, script := c.Client(2), withNap+"nap(3000) return redis.call('rpush', 'log', 'script')"
		fmt.Fprintf(client, "RPUSH log first\r\n*3\r\n$4\r\nEVAL\r\n$%d\r\n%s\r\n$1\r\n0\r\n", len(script), script)
		time.Sleep(time.Second)
		c.Kill(1)
		expectPrefix(t, client.Receive()+client.Receive(), "#1#2")
		clustertest.ExpectContents(client, "log=[first script]")
	})
}

// fullMemory is a fake memory limit with 8 MiB for client buffers and no budget for data.
type fullMemory struct{ resp.MemoryLimit }

func (fullMemory) Status() cache.MemoryStatus {
	return cache.MemoryStatus{Limit: 80 << 20, ClientLimit: 8 << 20}
}

func TestLimitsLeaveNothingHalfDone(t *testing.T) {
	longKey, large := strings.Repeat("k", cache.MaxKey+1), strings.Repeat("x", 1<<20)
	refused := [][]string{
		{"SET", longKey, "1"},
		{"MSET", "n", "2", longKey, "1"},
		{"MSETNX", "new", "2", longKey, "1"},
		{"MSETEX", "2", "n", "2", longKey, "1", "EX", "100"},
		{"DEL", "n", longKey},
		{"LMOVE", "list", longKey, "LEFT", "LEFT"},
		{"RENAME", "n", longKey},
		{"SETRANGE", "new", "100000000", "x"},
		{"SETBIT", "new", "1000000000", "1"},
		{"MGET", "large", "large", "large", "large", "large"},
	}
	scripts := []string{
		"for i = 1, 1e9 do redis.call('set', i, string.rep('x', 10000)) end",
		"pcall(string.rep, 'x', 1e8)",
		"for i = 1, 100 do redis.call('copy', 'large', i) end",
		"local v = redis.call('get', 'large') return {v, v, v, v, v, v}",
	}
	expectRefusal := func(reply string) {
		t.Helper()
		if !strings.HasPrefix(reply, "-OOM") {
			expectPrefix(t, reply, "-ERR")
		}
	}
	const writes = "redis.call('lpop', 'list') redis.call('incr', 'n') "
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		for _, at := range [][2]int{{2, 0}, {1, 0}, {2, 2}, {2, 3}} {
			client := c.Client(at[0])
			client.Run(fmt.Sprint("SELECT ", at[1]), "FLUSHDB", "RPUSH list a b", "SET n 1", "SET large "+large)
			for _, request := range refused {
				expectRefusal(client.Do(request...))
				expectRefusal(client.Do(append([]string{"EVAL", writes + "redis.pcall(unpack(ARGV))", "0"}, request...)...))
				client.Run("MULTI", "LPOP list", strings.Join(request, " "), "INCR n")
				expectPrefix(t, client.Do("EXEC"), "-EXECABORT")
			}
			for _, script := range scripts {
				expectRefusal(client.Do("EVAL", writes+script, "0"))
			}
			client.Run("DEL large")
			clustertest.ExpectContents(client, "list=[a b]; n=1")

			// As in Redis, an ordinary command error does not roll back the other writes.
			expectPrefix(t, client.Do("EVAL", writes+"redis.call('incr', 'list')", "0"), "-WRONGTYPE")
			expectPrefix(t, client.Try("MULTI", "INCR n", "INCR list", "EXEC"), "[#3 -WRONGTYPE")
			clustertest.ExpectContents(client, "list=[b]; n=3")
		}
	}, func(c *cluster.Options) {
		c.ConfigureServer = func(_ int, config *resp.Config) { config.Limit = fullMemory{} }
		c.ConfigureNode = func(_ int, config *lateral.Config) { config.MaxMemory = 0 } // no unused data memory for commands to borrow
	})
}

func TestTransactionOfManyCommands(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("MULTI")
		for range 70 {
			expectPrefix(t, client.Try(slices.Repeat([]string{"INCR n"}, 1000)...), "QUEUED")
		}
		client.Run("EXEC")
		client.Expect("70000", "GET", "n")
	})
}
