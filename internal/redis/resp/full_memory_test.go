// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"lateral"
	"lateral/internal/app/node"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// fullLimit is the maxmemory of these tests. Data may use 57% of it.
const fullLimit = 64 << 20

// inFullCluster runs a test on two hosts whose memory is full of 100 kB values ("pages"). If evictable is set, the
// pages have a TTL.
func inFullCluster(t *testing.T, evictable bool, test func(c *cluster.Cluster)) {
	inFullClusterWith(t, nil, evictable, test)
}

// inFullClusterWith runs a test on two hosts with full memory. headroom limits the working memory of each listed
// host, as a container would.
func inFullClusterWith(t *testing.T, headroom map[int]int64, evictable bool, test func(c *cluster.Cluster)) {
	t.Parallel()
	options := withMemory(map[int]int64{1: fullLimit >> 10, 2: fullLimit >> 10})
	options.Headroom = headroom
	options.ConfigureServer = func(_ int, config *resp.Config) {
		l := &testLimit{}
		l.Set(fullLimit)
		config.Limit = l
	}
	cluster.Run(t, options, func(c *cluster.Cluster) {
		c.Client(1).Do(append([]string{"SADD", "set"}, manyNames(2500)...)...)
		fillWithPages(c, "page", evictable)
		test(c)
	})
}

const pageBytes = 100_000

// fillWithPages writes 100 kB values until a key is evicted or a write is refused. If evictable is set, the values
// have a TTL.
func fillWithPages(c *cluster.Cluster, prefix string, evictable bool) {
	client, before := c.Client(1), c.Nodes[1].Memory().Evictions
	request := []string{"SET", "", strings.Repeat("p", pageBytes)}
	if evictable {
		request = append(request, "EX", "9000")
	}
	for i := 0; i < fullLimit/pageBytes && c.Nodes[1].Memory().Evictions == before; i++ {
		request[1] = fmt.Sprint(prefix, i)
		if client.Do(request...) != "OK" {
			return
		}
	}
}

// manyNames returns names of 1000 bytes.
func manyNames(count int) (names []string) {
	for i := range count {
		names = append(names, fmt.Sprintf("%01000d", i))
	}
	return names
}

// evictedBy runs f and returns how many MiB host 1 evicted meanwhile, assuming that each evicted value has pageBytes
// bytes.
func evictedBy(c *cluster.Cluster, f func()) int {
	before := c.Nodes[1].Memory().Evictions
	f()
	return int((c.Nodes[1].Memory().Evictions - before) * pageBytes >> 20)
}

// Temporary working memory must not cause evictions. Each command stores about 3 MiB, but uses several times as
// much while it runs.
func TestLargeCommandEvictsOnlyWhatItStores(t *testing.T) {
	inFullCluster(t, true, func(c *cluster.Cluster) {
		long := strings.Repeat("v", fullLimit/20)
		const script = "redis.call('incr', 'runs') for i = 1, 25 do redis.call('append', 'made', ARGV[1]) end return redis.call('get', 'runs')"
		for host := 1; host <= 2; host++ {
			client := c.Client(host)
			for _, q := range []struct {
				want    string
				request []string
			}{
				{"OK", []string{"SET", "made", long}},
				{"#2500", []string{"SUNIONSTORE", "made", "set", "set"}},
				{"#3000001", []string{"SETRANGE", "made", "3000000", "v"}},
				{"1", []string{"EVAL", script, "0", long[:100_000]}},
			} {
				var got string
				evicted := evictedBy(c, func() { got = client.Do(q.request...) })
				if got != q.want || evicted > 3 {
					t.Errorf("h%d: %s = %.100s with %d MiB evicted, want %s with at most 3", host, q.request[0], got, evicted, q.want)
				}
				client.Run("DEL made runs")
				fillWithPages(c, fmt.Sprint(host, q.want), true)
			}
		}
		expectEqualReplicas(c, 1, 1000)
	})
}

func TestLargeCommandReachesTheSlowLog(t *testing.T) {
	inFullCluster(t, true, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("CONFIG SET slowlog-log-slower-than 0", "SLOWLOG RESET")
		client.Expect("OK", "SET", "large", strings.Repeat("v", fullLimit/20))
		if log := client.Do("SLOWLOG", "GET"); !strings.Contains(log, "SET large vvv") {
			t.Errorf("SLOWLOG GET = %s, want the large SET", log)
		}
	})
}

func TestRefusedCommandEvictsNothing(t *testing.T) {
	inFullCluster(t, true, func(c *cluster.Cluster) {
		for host := 1; host <= 2; host++ {
			client := c.Client(host)
			client.Run("PERSIST page300")
			expectNoEviction(c, func() {
				clustertest.ExpectError(client, "that maxmemory allows", "SET", "k", strings.Repeat("v", fullLimit/3))
				clustertest.ExpectError(client, "would store more", "SETRANGE", "k", fmt.Sprint(fullLimit/100*55), "v")
				clustertest.ExpectError(client, "working memory", strings.Fields("MGET"+strings.Repeat(" page300", 900))...)
				clustertest.ExpectError(client, "nothing was written", "EVAL", "for i = 1, 1e9 do redis.call('setex', i, 900, ARGV[1]) end", "0", largeValue[:500])
			})
		}
	})
}

// expectNoEviction checks that no key is evicted by f, or by the housekeeping that then corrects the memory
// accounting.
func expectNoEviction(c *cluster.Cluster, f func()) {
	c.T.Helper()
	const reconcile = 2 * time.Second // of virtual time
	time.Sleep(reconcile)
	before := c.Nodes[1].Memory().Evictions
	f()
	time.Sleep(reconcile)
	if evicted := c.Nodes[1].Memory().Evictions - before; evicted > 0 {
		c.T.Errorf("%d keys were evicted, want 0", evicted)
	}
}

// A write is refused if any host lacks the working memory for it, even if the client is connected to another host.
func TestWorkMustFitOnEveryHost(t *testing.T) {
	for tight := 1; tight <= 2; tight++ {
		t.Run(fmt.Sprint("h", tight), func(t *testing.T) {
			inFullClusterWith(t, map[int]int64{tight: 4 << 20}, true, func(c *cluster.Cluster) {
				client := c.Client(3 - tight)
				expectNoEviction(c, func() {
					clustertest.ExpectError(client, "raise maxmemory", append([]string{"SADD", "made"}, manyNames(3000)...)...)
					clustertest.ExpectError(client, "raise maxmemory", "SUNIONSTORE", "made", "set")
				})
				client.Expect("#0", "EXISTS", "made")
				client.Expect("#1000", append([]string{"SADD", "made"}, manyNames(1000)...)...)
			})
		})
	}
}

// A script that deletes many keys needs neither a retry nor evictions. Like a job queue, it deletes several keys
// per job, of which only one exists.
func TestDeletingScriptRunsOnceAndEvictsNothing(t *testing.T) {
	inFullClusterWith(t, map[int]int64{1: 2 << 20, 2: 2 << 20}, true, func(c *cluster.Cluster) {
		client := c.Client(2)
		for from := 0; from < 20_000; from += 1000 {
			client.Expect("nil", "EVAL", "for i = ARGV[1] + 1, ARGV[1] + 1000 do redis.call('set', 'job'..i, i) end", "0", fmt.Sprint(from))
		}
		const drain = "redis.log(redis.LOG_WARNING, 'draining') local n = 0 " +
			"for i = 1, 20000 do n = n + redis.call('del', 'job'..i, 'logs'..i, 'errors'..i, 'results'..i) end return n"
		expectNoEviction(c, func() { client.Expect("#20000", "EVAL", drain, "0") })
		if runs := strings.Count(c.Nodes[1].Log(), "draining"); runs != 1 {
			t.Errorf("the script ran %d times, want 1", runs)
		}
	})
}

// A read that is pipelined between writes runs on the primary, where its large reply must not cause evictions.
func TestForwardedReadIsMeasuredFirst(t *testing.T) {
	inFullCluster(t, true, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Run("PERSIST page300")
		read := func(pages int) (reply string, evicted int) {
			evicted = evictedBy(c, func() {
				fmt.Fprint(client, "SET k v\r\nMGET", strings.Repeat(" page300", pages), "\r\nDEL k\r\n")
				client.Receive()
				reply = client.Receive()
				client.Receive()
			})
			return reply, evicted
		}
		if reply, evicted := read(500); !strings.Contains(reply, "working memory") || evicted > 0 {
			t.Errorf("oversized MGET = %.200s with %d MiB evicted, want a working memory error and no eviction", reply, evicted)
		}
		if reply, evicted := read(30); len(reply) < 30*pageBytes || evicted > 0 {
			t.Errorf("large MGET = %.200s with %d MiB evicted, want all values and no eviction", reply, evicted)
		}
	})
}

// Forwarded replies stay intact and in order when a multi-megabyte reply follows short replies in a pipeline. The
// primary reuses the large reply's buffer for the whole batch.
func TestLongForwardedReplyFollowsOthers(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client, value := c.Client(2), strings.Repeat("abcdefg", 400_000)
		client.Do("SET", "k", value)
		fmt.Fprint(client, "INCR n\r\nINCR n\r\nMGET k\r\nINCR n\r\n")
		for _, want := range []string{"#1", "#2", "[" + value + "]", "#3"} {
			if got := client.Receive(); got != want {
				t.Errorf("got %.50s, want %.50s", got, want)
			}
		}
	})
}

func TestQueuedTransactionsEvictNothing(t *testing.T) {
	inFullCluster(t, true, func(c *cluster.Cluster) {
		expectNoEviction(c, func() {
			for range 2 {
				client := c.Client(2)
				client.Run("MULTI")
				for range 25 {
					client.Expect("QUEUED", "ECHO", strings.Repeat("v", pageBytes))
				}
			}
		})
	})
}

func TestHostThatCannotEvictReadsAndDeletes(t *testing.T) {
	inFullCluster(t, false, func(c *cluster.Cluster) {
		names := manyNames(2500)
		for host := 1; host <= 2; host++ {
			client := c.Client(host)
			expectPrefix(t, client.Do("SET", "k", "v"), "-OOM")
			for _, request := range []string{"SMEMBERS set", "SUNION set set", "SORT_RO set ALPHA", "MGET" + strings.Repeat(" page1", 30)} {
				if got := client.Words(request); len(got) < 2_500_000 {
					t.Errorf("h%d: %.20s = %.100s, want the full reply", host, request, got)
				}
			}
			client.Run("MULTI", "SMEMBERS set")
			if got := client.Do("EXEC"); len(got) < 2_500_000 {
				t.Errorf("h%d: SMEMBERS in a transaction = %.100s, want all members", host, got)
			}
		}
		c.Client(2).Expect("#1200", append([]string{"SREM", "set"}, names[:1200]...)...)
		const clear = "local all = redis.call('keys', 'page*') for _, k in ipairs(all) do redis.call('del', k) end return redis.call('dbsize')"
		c.Client(2).Expect("#1", "EVAL", clear, "0")
		expectEqualReplicas(c, 1, 1)
	})
}

func TestHostThatCannotEvictTakesALargeRemoval(t *testing.T) {
	inFullCluster(t, false, func(c *cluster.Cluster) {
		absent := manyNames(2500 + fullLimit/28/1000)[2500:]
		for i, name := range manyNames(2) {
			c.Client(i+1).Expect("#1", append([]string{"SREM", "set", name}, absent...)...)
		}
		c.Client(2).Expect("#2498", "SCARD", "set")
	})
}

// The arguments of a large write stay intact, although forwarding reuses the request's buffer for the message to
// the primary.
func TestLargeForwardedWritesKeepTheirArguments(t *testing.T) {
	inFullCluster(t, true, func(c *cluster.Cluster) {
		client, names := c.Client(2), manyNames(2500)
		long := strings.Join(names, "")
		client.Send("SET", "text", "short")
		client.Send("SET", "text", long, "GET", "EX", "500")
		client.Send("TTL", "text")
		client.Send(append([]string{"RPUSH", "list", ""}, names...)...)
		client.Send("LPUSH", "text", long)
		client.Send("SETRANGE", "padded", "4000000", long)
		for _, want := range []string{"OK", "short", "#500", "#2501", "-WRONGTYPE", "#6500000"} {
			expectPrefix(t, client.Receive(), want)
		}
		for host := 1; host <= 2; host++ {
			for request, want := range map[string]string{
				"GET text": long, "GETRANGE padded 4000000 -1": long, "LRANGE list 1 -1": fmt.Sprint(names),
			} {
				if got := c.Client(host).Words(request); got != want {
					t.Errorf("h%d: %s = %.100s, want %.100s", host, request, got, want)
				}
			}
		}
		if stats := client.Do("INFO", "commandstats"); !regexp.MustCompile(`cmdstat_lpush:.*failed_calls=1`).MatchString(stats) {
			t.Errorf("commandstats = %s, want one failed LPUSH", stats)
		}
	})
}

// A host that is at maxmemory and cannot evict can still pop all members of a large collection, because the reply
// needs no more memory than a read.
func TestHostThatCannotEvictPopsWholeCollections(t *testing.T) {
	const members = 40_000
	inFullCluster(t, false, func(c *cluster.Cluster) {
		c.Client(1).Do("EVAL", "for i = 0, 80 do redis.call('del', 'page'..i) end", "0")
		for host := 1; host <= 2; host++ {
			for _, q := range []struct{ add, pop, first string }{
				{"'rpush', 'k'", "RPOP k %d", "m39999 m39998"},
				{"'rpush', 'k'", "LMPOP 1 k LEFT COUNT %d", "m0 m1"},
				{"'zadd', 'k', i", "ZPOPMAX k %d", "m39999 39999 m39998"},
				{"'sadd', 'k'", "SPOP k %d", ""},
			} {
				client := c.Client(host)
				for from := 0; from < members; from += 4000 {
					client.Do("EVAL", "for i = 0 + ARGV[1], ARGV[1] + 3999 do redis.call("+q.add+", 'm'..i) end", "0", fmt.Sprint(from))
				}
				fillWithPages(c, "more", false)
				got := client.Words(fmt.Sprintf(q.pop, members))
				if strings.Count(got, "m") != members || !strings.Contains(got[:40], q.first) {
					t.Errorf("h%d: %s = %.100s, want all members in order", host, q.pop, got)
				}
				client.Expect("#0", "EXISTS", "k")
				client.Do("EVAL", "for i = 0, 80 do redis.call('del', 'more'..i) end", "0")
			}
		}
	})
}

// A large pop is rolled back if its script fails, and a later push does not alter the popped items.
func TestLongPopsInTransactions(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client := c.Client(2)
		client.Do("EVAL", "for i = 1, 9000 do redis.call('rpush', 'k', i) end", "0")
		const pop = "local all = redis.call('lpop', 'k', 5000) redis.call('lpush', 'k', 'new') "
		expectPrefix(t, client.Do("EVAL", pop+"redis.call('set', string.rep('k', 70000), 1)", "0"), "-ERR")
		client.Expect("#9000", "LLEN", "k")
		client.Expect("1 5000 5000", "EVAL", pop+"return all[1]..' '..all[#all]..' '..#all", "0")
		for host := 1; host <= 2; host++ {
			c.Client(host).Expect("[new 5001]", "LRANGE", "k", "0", "1")
		}
	})
}

// A long reply is streamed without being buffered in full, and stays complete even if its key is deleted while the
// client reads.
func TestLongRepliesGoOutInParts(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		writer, names := c.Client(2), manyNames(2000)
		for _, command := range []string{"RPUSH list", "SADD set"} {
			writer.Do(append(strings.Fields(command), names...)...)
		}
		const script = "for _, n in ipairs(ARGV) do redis.call('hset', 'hash', n, 1) redis.call('zadd', 'zset', 1, n) " +
			"redis.call('xadd', 'stream', '*', 'f', n) end"
		writer.Do(append([]string{"EVAL", script, "0"}, names...)...)
		for _, request := range []string{"LRANGE list 0 -1", "HGETALL hash", "SMEMBERS set", "ZRANGE zset 0 -1 WITHSCORES", "XREVRANGE stream + -"} {
			reader, words := c.Client(2), strings.Fields(request)
			reader.Send(words...)
			expectHeld(writer, 0, 1<<20)
			writer.Run("DEL " + words[1])
			go reader.Send("PING")
			if got := reader.Receive(); strings.Count(got, strings.Repeat("0", 996)) != 2000 || reader.Receive() != "PONG" {
				t.Errorf("%s returned %d bytes (%.80s), want 2000 members and then PONG", request, len(got), got)
			}
		}
	})
}

func TestLongTransactionOfRemovalsIsUndoneWhole(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		const each = "for i = 1, 600 do "
		client := c.Client(2)
		client.Do("EVAL", each+"redis.call('set', i, i, 'ex', 900) redis.call('sadd', 'set'..i, i) end", "0")
		before := clustertest.ContentsOf(client)
		const removals = each + "redis.call('del', i, 'set'..i, i, 'absent') if i % 100 == 0 then redis.call('set', i, 'again') end end "
		expectPrefix(t, client.Do("EVAL", removals+"redis.call('set', string.rep('k', 70000), 1)", "0"), "-ERR")
		clustertest.ExpectContents(c.Client(1), before)
		client.Do("EVAL", removals, "0")
		for host := 1; host <= 2; host++ {
			clustertest.ExpectContents(c.Client(host), "100=again; 200=again; 300=again; 400=again; 500=again; 600=again")
		}
	})
}

// A command with many items is applied in batches, and must have the same effect as one command per item.
func TestLongEditsEqualTheirItems(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		client := c.Client(2)
		for _, q := range []struct{ command, item, remove, read string }{
			{"SADD", "m%d", "SREM", "SORT_RO %s ALPHA"},
			{"HSET", "m%d v", "HDEL", "HGETALL %s"},
			{"ZADD", "%d m%[1]d", "ZREM", "ZRANGE %s 0 -1 WITHSCORES"},
			{"LPUSH", "m%d", "", "LRANGE %s 0 -1"},
		} {
			var items, names, singles []string
			for i := range 1100 {
				item := fmt.Sprintf(q.item, i%1000)
				items, names, singles = append(items, item), append(names, fmt.Sprint("m", i)), append(singles, q.command+" single "+item)
			}
			client.Try(singles...)
			added := client.Words(q.command + " long " + strings.Join(items, " "))
			want := client.Words(fmt.Sprintf(q.read, "single"))
			for host := 1; host <= 2; host++ {
				if got := c.Client(host).Words(fmt.Sprintf(q.read, "long")); got != want || (added != "#1000" && q.remove != "") {
					t.Errorf("h%d: %s replied %s and stored %.80s, want %.80s", host, q.command, added, got, want)
				}
			}
			if q.remove != "" {
				client.Expect("#1000", append([]string{q.remove, "long"}, names...)...)
				client.Expect("#0", "EXISTS", "long")
			}
			client.Run("FLUSHDB")
		}
	})
}

func TestLightHostShowsOnlyItsOwnMemory(t *testing.T) {
	clustertest.WithLights(t, 1, func(c *cluster.Cluster) {
		clustertest.MakeCache(c)
		writeLarge(c, 2, "page", 400, " EX 9000")
		expectNoEviction(c, func() { node.OfNode(c.Nodes[3].Node).SetMemoryOverhead(0) })
		full, light := c.Nodes[1].Memory(), c.Nodes[3].Memory()
		if !full.Full || light.Full || light.Used() > light.DataLimit/100 {
			t.Errorf("memory of the primary = %+v, of the light host = %+v; want full and nearly empty", full, light)
		}
	}, func(o *cluster.Options) {
		o.ConfigureNode = func(_ int, config *lateral.Config) { config.MaxMemory = 4 << 20 }
	})
}
