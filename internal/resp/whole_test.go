// SPDX-License-Identifier: Apache-2.0

package resp_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/resp"
)

func expectPrefix(t *testing.T, got, want string) {
	t.Helper()
	if !strings.HasPrefix(got, want) {
		t.Errorf("got %.200s, want %s", got, want)
	}
}

// expectEverywhere checks the copies, and then the files of each host.
func (c *orderedCluster) expectEverywhere(want string) {
	c.t.Helper()
	time.Sleep(2 * time.Second)
	hosts := hostsUpTo(len(c.hosts))
	for _, host := range hosts {
		c.client(host).expectContents(want)
	}
	for _, host := range hosts {
		c.crash(host)
	}
	for _, host := range hosts {
		c.boot(host)
		c.client(host).expectContents(want)
		c.crash(host)
	}
}

func TestLongScriptRunsToItsEnd(t *testing.T) {
	for origin := 1; origin <= 2; origin++ {
		inPersistentCluster(t, 2, func(c *orderedCluster) {
			runs := c.client(origin)
			runs.run("RPUSH from job")
			runs.send("EVAL", withNap+"local job = redis.call('lpop', 'from') nap(20000) return redis.call('rpush', 'to', job)", "0")
			time.Sleep(time.Second)
			waiting := []*conn{c.client(1), c.client(2)}
			for _, w := range waiting {
				w.send("SET", "refused", "1")
			}
			for _, w := range waiting {
				expectPrefix(t, w.answer(), "-BUSY")
				w.dialogue("GET k -> -BUSY", "PING -> -BUSY", "MULTI -> OK", "EXEC -> -EXECABORT Transaction discarded because of: BUSY")
			}
			for _, h := range c.hosts {
				expectPrefix(t, h.node.Status().Order.Problem, "a script on")
			}
			expectPrefix(t, runs.answer(), "#1")
			runs.expect("PONG", "PING")
			if primary := c.awaitOnePrimary(); primary != 1 {
				t.Errorf("h%d has become the primary", primary)
			}
			c.expectEverywhere("to=[job]")
		})
	}
}

const endless = withNap + `redis.call('lpop', 'list') redis.call('publish', 'news', 1) redis.call('flushdb')
while true do redis.call('incr', 'n') nap(10) end`

func TestEndlessScriptIsKilledFromAnyHost(t *testing.T) {
	for _, hosts := range [][2]int{{1, 1}, {1, 2}, {2, 1}, {2, 2}, {2, 3}} {
		inPersistentCluster(t, max(2, hosts[1]), func(c *orderedCluster) {
			runs, kills, listens := c.client(hosts[0]), c.client(hosts[1]), c.client(1)
			runs.run("RPUSH list a b", "SET n 1", "MULTI", "SET queued 1")
			listens.run("SUBSCRIBE news")
			runs.expect("QUEUED", "EVAL", endless, "0")
			runs.send("EXEC")
			time.Sleep(8 * time.Second)
			kills.dialogue("SCRIPT KILL -> OK", "GET n -> 1", "SCRIPT KILL -> -NOTBUSY")
			expectPrefix(t, runs.answer(), "-EXECABORT Transaction discarded because of: Script killed by user")
			runs.run("PUBLISH news 2")
			expectPrefix(t, listens.answer(), "[message news 2]")
			c.expectEverywhere("list=[a b]; n=1")
		})
	}
}

func TestEndlessScriptEndsWithItsHost(t *testing.T) {
	for _, end := range []func(*orderedCluster, int){(*orderedCluster).stop, (*orderedCluster).crash} {
		inPersistentCluster(t, 2, func(c *orderedCluster) {
			runs := c.client(1)
			runs.run("RPUSH list a b", "SET n 1")
			runs.send("EVAL", endless, "0")
			time.Sleep(8 * time.Second)
			end(c, 1)
			c.awaitOnePrimary()
			c.boot(1)
			c.expectEverywhere("list=[a b]; n=1")
		})
	}
}

func TestStopEndsAForwardedScript(t *testing.T) {
	inPersistentCluster(t, 2, func(c *orderedCluster) {
		runs := c.client(2)
		runs.send("EVAL", endless, "0")
		time.Sleep(8 * time.Second)
		c.stop(1)
		expectPrefix(t, runs.answer(), "-ERR the script was ended because the node stops")
		runs.expect("#1", "INCR", "n")
	})
}

// On a follower it would hold up the primary's log, and with that the request to end it.
func TestEndlessReadOfAFollowerIsKilledFromThePrimary(t *testing.T) {
	script := []string{"EVAL_RO", withNap + "while true do nap(10) end", "0"}
	for _, before := range [][]string{{"PING"}, {"HELLO 3", "CLIENT TRACKING on"}, {"MULTI"}, {"MULTI", "CLIENT ID"}} {
		inPersistentCluster(t, 2, func(c *orderedCluster) {
			runs, kills := c.client(2), c.client(1)
			runs.run(before...)
			runs.send(script...)
			if before[0] == "MULTI" {
				runs.answer()
				runs.send("EXEC")
			}
			time.Sleep(50 * time.Millisecond)
			kills.do("SET", "k", "1")
			time.Sleep(20 * time.Second)
			kills.expect("OK", "SCRIPT", "KILL")
			if got := runs.answer(); !strings.Contains(got, "Script killed") {
				t.Errorf("after %q: %s", before, got)
			}
			runs.expect("#1", "INCR", "n")
		})
	}
}

func TestFullRegionRefusesAWholeTransaction(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		client := c.client(2)
		client.run("MSET a 1 b 1")
		expectPrefix(t, try(client, "MULTI", "INCR a", "DEL absent", "SET lock 1 EX 60", "EXEC"), "-EXECABORT")
		expectPrefix(t, try(client, "MULTI", "DEL b", "SET lock 1 EX 60", "EXEC"), "[#1 OK]")
		client.expectContents("a=1; lock=1")
	}, func(c *orderedCluster) {
		c.file = func(int) string { return orderedFile + "jcs.region.A.cacheattributes.MaxObjects=2\n" }
	})
}

// The writes before a slow script are answered apart from it, and so do not run again on the next primary.
func TestPipelineBeforeASlowScriptRunsOnce(t *testing.T) {
	inPersistentCluster(t, 2, func(c *orderedCluster) {
		client, script := c.client(2), withNap+"nap(3000) return redis.call('rpush', 'log', 'script')"
		fmt.Fprintf(client, "RPUSH log first\r\n*3\r\n$4\r\nEVAL\r\n$%d\r\n%s\r\n$1\r\n0\r\n", len(script), script)
		time.Sleep(time.Second)
		c.crash(1)
		expectPrefix(t, client.answer()+client.answer(), "#1#2")
		client.expectContents("log=[first script]")
	})
}

// fullMemory leaves clients 8 MiB, and data nothing.
type fullMemory struct{ resp.MemoryLimit }

func (fullMemory) Status() cache.MemoryStatus {
	return cache.MemoryStatus{Limit: 80 << 20, ClientLimit: 8 << 20}
}
func (fullMemory) Prepare(int) {}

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
		{"PUBLISH", "news", large},
		{"MGET", "large", "large", "large", "large", "large"},
	}
	scripts := []string{
		"for i = 1, 1e9 do redis.call('set', i, string.rep('x', 10000)) end",
		"pcall(string.rep, 'x', 1e8)",
		"local v = redis.call('get', 'large') return {v, v, v, v, v, v}",
	}
	const writes = "redis.call('lpop', 'list') redis.call('incr', 'n') "
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		for _, at := range [][2]int{{2, 0}, {1, 0}, {2, 2}, {2, 3}} {
			client := c.client(at[0])
			client.run(fmt.Sprint("SELECT ", at[1]), "FLUSHDB", "RPUSH list a b", "SET n 1", "SET large "+large)
			for _, request := range refused {
				expectPrefix(t, client.do(request...), "-ERR")
				expectPrefix(t, client.do(append([]string{"EVAL", writes + "redis.pcall(unpack(ARGV))", "0"}, request...)...), "-ERR")
				client.run("MULTI", "LPOP list", strings.Join(request, " "), "INCR n")
				expectPrefix(t, client.do("EXEC"), "-EXECABORT")
			}
			for _, script := range scripts {
				expectPrefix(t, client.do("EVAL", writes+script, "0"), "-ERR")
			}
			client.run("DEL large")
			client.expectContents("list=[a b]; n=1")

			// An error of Redis keeps the other writes.
			expectPrefix(t, client.do("EVAL", writes+"redis.call('incr', 'list')", "0"), "-WRONGTYPE")
			expectPrefix(t, try(client, "MULTI", "INCR n", "INCR list", "EXEC"), "[#3 -WRONGTYPE")
			client.expectContents("list=[b]; n=3")
		}
	}, func(c *orderedCluster) { c.limit = fullMemory{} })
}

func TestTransactionOfManyCommands(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		client := c.client(2)
		client.run("MULTI")
		for range 70 {
			expectPrefix(t, try(client, slices.Repeat([]string{"INCR n"}, 1000)...), "QUEUED")
		}
		client.run("EXEC")
		client.expect("70000", "GET", "n")
	})
}
