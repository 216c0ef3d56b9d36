// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// slowHop is a link delay that keeps a write in flight for a while, but is short enough for the replica to stay in
// sync.
const slowHop = 50 * time.Millisecond

// A read that sees a new write must not return until the slowest in-sync replica also has that write. Otherwise, a
// later read on that replica could return the old value.
func TestReadWaitsForTheWriteThatItSees(t *testing.T) {
	reads := map[string]func(c *cluster.Cluster, host int){
		"Get":       func(c *cluster.Cluster, host int) { textRegion(c, host, "A").Get(c.T.Context(), "k") },
		"Touch":     func(c *cluster.Cluster, host int) { textRegion(c, host, "A").Touch(c.T.Context(), "k") },
		"GetOrLoad": func(c *cluster.Cluster, host int) { textRegion(c, host, "A").GetOrLoad(c.T.Context(), "k", nil) },
		"Keys":      func(c *cluster.Cluster, host int) { _ = slices.Collect(textRegion(c, host, "A").Keys()) },
		"Do": func(c *cluster.Cluster, host int) {
			c.Nodes[host].Do(c.T.Context(), cache.Command{Op: cache.Keys, Region: "A"})
		},
	}
	for _, requests := range []string{"GET k", "MGET other k", "DBSIZE", "SCAN 0", "MULTI|GET k|EXEC", "SORT_RO none GET *",
		`SELECT 2|EVAL_RO "redis.call('SELECT', 0) return redis.call('GET', 'k')" 0`} {
		reads[requests] = func(c *cluster.Cluster, host int) { c.Client(host).Try(strings.Split(requests, "|")...) }
	}
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		c.Delay(1, 3, slowHop)
		writer, slow, n := c.Client(1), c.Client(3), 0
		for name, read := range reads {
			for host := 1; host <= 2; host++ {
				n++
				writer.Send("INCR", "k")
				clustertest.Settle()
				began := time.Now()
				c.Client(host).Expect("nil", "GET", "other")
				if time.Since(began) > 0 {
					t.Errorf("h%d: the read of another key has waited", host)
				}
				read(c, host)
				if got := slow.Do("GET", "k"); got != fmt.Sprint(n) {
					t.Errorf("after %s on h%d, GET on h3 = %s, want %d", name, host, got, n)
				}
				writer.Receive()
			}
		}

		reader := c.Client(2)
		reader.Send("XREAD", "BLOCK", "0", "STREAMS", "s", "$")
		clustertest.Settle()
		writer.Send("XADD", "s", "1", "f", "v")
		reader.Receive()
		slow.Expect("#1", "XLEN", "s")
	})
}

// fallBehind gives host 2 a replication backlog that takes several seconds to transfer.
func fallBehind(c *cluster.Cluster) {
	c.Partition(1, 2)
	one := c.Client(1)
	for i := range 200 {
		one.Expect("OK", "SET", fmt.Sprint("ballast", i), strings.Repeat("x", 64<<10))
	}
	one.Run("SET k new")
	c.Net.SetRate(cluster.Addr(1), cluster.Addr(2), 1<<20)
	c.Heal()
}

func TestHostThatIsBehindRelays(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		two, watcher := c.Client(2), c.Client(2)
		two.Run("SET k old")
		fallBehind(c)
		clustertest.Dialogue(two, "GET k -> new", "PING -> PONG", "INCR n -> #1", "DBSIZE -> #202")
		clustertest.ExpectLast(two, "[1 new]", "MULTI", "GET n", "GET k", "EXEC")
		r := textRegion(c, 2, "A")
		putErr := r.Put(c.T.Context(), "k", "newer")
		if got, _, err := r.Get(c.T.Context(), "k"); got != "newer" {
			t.Errorf("Get = %q, %v after Put = %v; want newer", got, err, putErr)
		}
		if clustertest.OrderOf(c.Nodes[2]).Reads.HasLease() {
			t.Error("the commands waited for the replica to catch up, want them forwarded")
		}
		clustertest.ExpectLast(watcher, "[#2]", "WATCH k", "MULTI", "INCR n", "EXEC")
	})
}

func TestCommandsRideOutABlip(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		reader, writer := c.Client(2), c.Client(2)
		c.Partition(1, 2)
		time.AfterFunc(20*time.Second, c.Heal)
		c.Client(1).Run("SET k new")
		reader.Send("GET", "k")
		writer.Expect("#1", "INCR", "n")
		clustertest.ExpectReplies(reader, "new")
	})
}

func TestRestOfARefusedPipelineIsRefused(t *testing.T) {
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		three := c.Client(3)
		c.Isolate(3)
		time.Sleep(5 * time.Second)
		io.WriteString(three, "INCR n\r\nBLPOP loc:none 20\r\nINCR n\r\n") // BLPOP delays the second INCR until the partition has healed
		first := three.Receive()
		c.Heal()
		clustertest.ExpectReplies(three, "nil")
		if last := three.Receive(); !strings.HasPrefix(first, "-LOADING") || !strings.HasPrefix(last, "-LOADING") {
			t.Errorf("INCRs on the isolated host = %s and %s, want LOADING for both", first, last)
		}
		three.Expect("#1", "INCR", "n")
	}, withPrefixes)
}

func TestClientThatHasGoneDuringAPartitionTakesNoItem(t *testing.T) {
	for _, pop := range []string{"BRPOP l 2", "BLPOP l 0", "BLMPOP 2 1 l LEFT COUNT 2", "BZPOPMIN z 2", "BZMPOP 2 1 z MAX COUNT 2"} {
		cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
			one, worker := c.Client(1), c.Client(2)
			worker.Send(strings.Fields(pop)...)
			clustertest.Settle()
			c.Partition(1, 2)
			one.Try("RPUSH l a b c", "ZADD z 1 a 2.5 b")
			time.Sleep(5 * time.Second)
			worker.Close()
			time.Sleep(time.Second)
			c.Heal()
			time.Sleep(10 * time.Second)
			clustertest.Dialogue(one, "LRANGE l 0 -1 -> [a b c]", "ZRANGE z 0 -1 WITHSCORES -> [a 1 b 2.5]")
		})
	}
}

func TestMinReplicasToWrite(t *testing.T) {
	const refusal = "NOREPLICAS Not enough good replicas to write."
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		for strict := range c.Nodes {
			admin, two, queued := c.Client(strict), c.Client(2), c.Client(2)
			queued.Run("MULTI", "INCR n")
			admin.Run("CONFIG SET min-replicas-to-write 2")
			queued.Expect("-EXECABORT Transaction discarded because of: "+refusal, "EXEC")
			clustertest.Dialogue(two, "INCR n -> -"+refusal, "GET n -> nil", "SET loc:k v -> OK")
			two.Expect("nil", "EVAL", "return redis.call('GET', 'n')", "0")
			if reply := admin.Do("EVAL", "return redis.call('INCR', 'n')", "0"); !strings.HasPrefix(reply, "-"+refusal) {
				t.Errorf("script on h%d = %s, want NOREPLICAS", strict, reply)
			}
			if err := textRegion(c, 2, "A").Put(c.T.Context(), "n", "1"); !errors.Is(err, cache.ErrNoMajority) {
				t.Errorf("Put = %v, want ErrNoMajority", err)
			}
			admin.Run("CONFIG SET min-replicas-max-lag 0", "DEL n", "CONFIG SET min-replicas-max-lag 10 min-slaves-to-write 1", "DEL n")
			admin.Expect("[min-replicas-to-write 1]", "CONFIG", "GET", "min-replicas-to-*")
		}

		c.Partition(1, 2)
		one := c.Client(1)
		one.Send("INCR", "under way")
		if reply, err := one.TryReceive(); err == nil {
			t.Errorf("a write that no replica has got the reply %s, want none", reply)
		}
		time.Sleep(time.Minute)
		clustertest.Dialogue(c.Client(1), "INCR n -> -"+refusal, "GET n -> nil")
	}, withPrefixes)
}

//ci:race
func TestBlockedReadSeesWhatAFullSyncBrings(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		one, reader := c.Client(1), c.Client(2)
		reader.Send("XREAD", "BLOCK", "60000", "STREAMS", "jobs", "$")
		clustertest.Settle()
		c.Partition(1, 2)
		one.Run("SET k v")
		time.Sleep(3 * time.Second) // The link closes, so the replica cannot get the log from its buffers.
		one.Run("XADD jobs 1 f v")
		for range 40 {
			one.Expect("OK", "SET", "ballast", strings.Repeat("x", 128<<10))
		}
		before := clustertest.OrderOf(c.Nodes[2]).Transferred()
		c.Heal()
		clustertest.ExpectReplies(reader, job(1))
		if clustertest.OrderOf(c.Nodes[2]).Transferred() == before {
			t.Error("the replica did not get a full sync")
		}
	}, func(o *cluster.Options) {
		o.File = cluster.Same(clustertest.OrderedFile + "jcs.auxiliary.LTCP.attributes.LogBytes=1048576\n")
	})
}
