// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"math/rand/v2"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"lateral/internal/app/node"
	"lateral/internal/app/service/databases"
	"lateral/internal/db/replication"
	"lateral/internal/redis/resp"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
)

// These tests cover the fast paths of the default cluster, and the guarantees that those paths must keep.

func TestWriteTakesThreeHops(t *testing.T) {
	const hop = time.Millisecond
	clustertest.InOrderedCluster(t, 4, func(c *cluster.Cluster) {
		writer := c.Client(2)
		writer.Expect("#1", "INCR", "k")
		for i, row := range []struct {
			from, to int // the link with ten times the normal delay
			want     time.Duration
		}{{0, 0, 3 * hop}, {3, 1, 3 * hop}, {3, 2, 4 * hop}, {1, 4, 12 * hop}} {
			for _, from := range c.Running() {
				for _, to := range c.Running() {
					if from != to {
						c.Delay(from, to, hop)
					}
				}
			}
			if row.from != 0 {
				c.Delay(row.from, row.to, 10*hop)
			}
			time.Sleep(50 * hop)
			began, want := time.Now(), fmt.Sprint(i+2)
			writer.Expect("#"+want, "INCR", "k")
			writer.Expect(want, "GET", "k")
			if took := time.Since(began); took != row.want {
				t.Errorf("%+v: INCR and GET took %v, want %v", row, took, row.want)
			}
			c.Client(4).Expect(want, "GET", "k")
		}
	})
}

func TestPipelinedTransactionsShareARoundTrip(t *testing.T) {
	const hop = time.Millisecond
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		writer := c.Client(2)
		writer.Expect("#1", "INCR", "k")
		c.Delay(1, 2, hop)
		c.Delay(2, 1, hop)
		exchange := func(requests, want string) time.Duration {
			began := time.Now()
			io.WriteString(writer, strings.ReplaceAll(requests, "|", "\r\n")+"\r\n")
			for i, reply := range strings.Split(want, "|") {
				if got := writer.Receive(); !strings.HasPrefix(got, reply) {
					t.Fatalf("reply %d to %s: %s, want %s", i, requests, got, reply)
				}
			}
			return time.Since(began)
		}
		single := exchange("INCR k", "#2")
		took := exchange("MULTI|INCR k|EXEC|INCR k|MULTI|INCR k|INCR k|EXEC|MULTI|INCR k", "OK|QUEUED|[#3]|#4|OK|QUEUED|QUEUED|[#5 #6]|OK|QUEUED")
		if took != single {
			t.Errorf("the pipeline took %v, want %v as for a single write", took, single)
		}
		exchange("EXEC|MULTI|INCR k|INCR|INCR k|EXEC", "[#7]|OK|QUEUED|-ERR wrong number|QUEUED|-EXECABORT")
		exchange("INCR k|MULTI|MULTI|INCR k|DISCARD|INCR k|MULTI|GET k|EXEC", "#8|OK|-ERR MULTI calls|QUEUED|OK|#9|OK|QUEUED|[9]")
	})
}

// Commands give the same results alone, in a pipeline and in a transaction, although pipelines and transactions batch
// consecutive changes to a collection.
func TestPipelinesAndTransactionsAnswerAsSingleCommands(t *testing.T) {
	forms := strings.Split("LPUSH l N|RPUSH l N N N N N N N N|LPOP l|RPOP l 2|LREM l 0 N|LMOVE l m LEFT RIGHT|ZADD z N N N N N N N N|ZADD z x N|"+
		"ZPOPMIN z|ZREM z N|ZINCRBY z N N|HSET h N N N N|HINCRBY h N 1|HDEL h N|SADD l N|XADD x MAXLEN 150 1-* f N|"+
		"INCR n|INCRBYFLOAT n 0.5|PEXPIREAT n 4000000000000|PERSIST n|DEL m n|COPY z y REPLACE|ZADD y N N|RENAME m r|LLEN l|ZRANK z N", "|")
	dump := strings.Split("LRANGE l 0 -1|LRANGE r 0 -1|ZRANGE z 0 -1 WITHSCORES|ZRANGE y 0 -1 WITHSCORES|HGETALL h|XRANGE x - +|GET n|PEXPIRETIME n", "|")
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		random, replica := rand.New(rand.NewPCG(1, 2)), c.Replicas()[0]
		single, piped, queued := c.Client(replica), c.Client(replica), c.Client(replica)
		piped.Run("SELECT 1", "DBSIZE")
		queued.Run("SELECT 2", "DBSIZE")
		for range 40 {
			var requests, want []string
			for range 1 + random.IntN(24) {
				form := forms[random.IntN(len(forms))]
				for range 1 + random.IntN(6) {
					name, rest, _ := strings.Cut(form, " ")
					for strings.Contains(rest, " N") {
						rest = strings.Replace(rest, " N", fmt.Sprint(" ", random.IntN(300)), 1)
					}
					requests, want = append(requests, name+" "+rest), append(want, single.Words(name+" "+rest))
				}
			}
			queued.Try(slices.Concat([]string{"MULTI"}, requests)...)
			executed := queued.Do("EXEC")
			if joined := "[" + strings.Join(want, " ") + "]"; executed != joined {
				t.Fatalf("EXEC of %q =\n%s, want\n%s", requests, executed, joined)
			}
			io.WriteString(piped, strings.Join(requests, "\r\n")+"\r\n")
			for i := range want {
				if got := piped.Receive(); got != want[i] {
					t.Fatalf("%s in a pipeline: %s, want %s", requests[i], got, want[i])
				}
			}
			for _, read := range dump {
				if a, b, want := piped.Words(read), queued.Words(read), single.Words(read); a != want || b != want {
					t.Fatalf("%s = %s after the pipeline and %s after the transaction, want %s", read, a, b, want)
				}
			}
		}
	})
}

//ci:race
func TestReadPassesTheCommandLock(t *testing.T) {
	orders := map[int]*replication.Replicator{}
	note := func(host int, c *resp.Config) { orders[host] = c.Replicator }
	cluster.Run(t, cluster.Options{ConfigureServer: note}, func(c *cluster.Cluster) {
		c.Client(c.Replicas()[0]).Run("SET k v", "HSET h f v")
		for host, o := range orders {
			reader := c.Client(host)
			clustertest.Settle()
			o.CommandLock().Lock()
			reader.Expect("v", "GET", "k")
			reader.Expect("v", "HGET", "h", "f")
			reader.Expect("[v nil]", "MGET", "k", "none")
			o.CommandLock().Unlock()
		}
	})
}

//ci:race
func TestBypassingReadSeesNoPartOfATransaction(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		writer, passing := c.Client(c.Replicas()[0]), make(chan string, 2)
		writer.Run("MSET k whole other v")
		for _, n := range c.Nodes {
			store, _ := n.Store("RespDB0")
			node.OfStore(store).Keys.Table.Watchers().OnWrite(func(key string) {
				if key == "halfway" {
					passing <- fmt.Sprint(n.Server.Bypasses("k"), n.Server.Bypasses("other"))
				}
			})
		}
		for first, want := range map[string]string{"GET k": "true true", "SET k part": "false true", "DEL k": "false true", "FLUSHDB": "false false"} {
			writer.Run("MULTI", first, "SET halfway 1", "EXEC")
			if a, b := <-passing, <-passing; a != want || b != want {
				t.Errorf("Bypasses of k and other after %s = %s on the primary, %s on the replica; want %s", first, a, b, want)
			}
		}
	})
}

func TestScriptTravelsAsItsHash(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		primary, replica := c.AwaitPrimary(), c.Replicas()[0]
		client, source := c.Client(replica), "return redis.call('INCR', 'n') --"+strings.Repeat("x", 100_000)
		call := "EVALSHA " + strings.ToUpper(client.Do("SCRIPT", "LOAD", source)) + " 0"
		sent := func() int { return int(c.Net.Traffic(cluster.Addr(replica), cluster.Addr(primary)).Bytes) }
		for round, texts := range []int{0, 1, 0} {
			before := sent()
			io.WriteString(client, strings.Repeat("INCR n\r\n"+call+"\r\n", 2))
			for i := range 4 {
				if got, want := client.Receive(), fmt.Sprint("#", 4*round+i+1); got != want {
					t.Fatalf("pipelined reply = %s, want %s", got, want)
				}
			}
			if got := (sent() - before) / len(source); got != texts {
				t.Errorf("round %d: the script source was sent %d times, want %d", round, got, texts)
			}
			c.Nodes[primary].Server.ForgetScripts()
		}
		client.Run("SCRIPT FLUSH")
		if got := client.Words(call); !strings.Contains(got, "NOSCRIPT") {
			t.Errorf("EVALSHA after SCRIPT FLUSH = %s, want NOSCRIPT", got)
		}
	})
}

func TestReadDoesNotTakeTheTimeOfALongTransaction(t *testing.T) {
	var skipped atomic.Int64
	var primary *replication.Replicator
	o := cluster.Options{Hosts: 1, Skipped: func(int) time.Duration { return time.Duration(skipped.Load()) }}
	o.ConfigureServer = func(_ int, c *resp.Config) { primary = c.Replicator }
	cluster.Run(t, o, func(c *cluster.Cluster) {
		c.Client(1).Run("MSET k v other v")
		store, _ := databases.OpenStore(node.OfNode(c.Nodes[1].Node), "RespDB0")
		primary.CommandLock().Lock()
		defer primary.CommandLock().Unlock()
		store.Freeze()
		defer store.Thaw()
		early := c.Nodes[1].Server.Bypasses("k")
		skipped.Store(int64(5 * time.Millisecond))
		if late := c.Nodes[1].Server.Bypasses("k"); !early || late {
			t.Errorf("Bypasses = %v at first and %v after 5ms, want true and false", early, late)
		}
	})
}

// A logHook calls a function for each line that a script logs.
type logHook struct {
	slog.Handler
	logged *func()
}

func (h logHook) Handle(ctx context.Context, r slog.Record) error {
	for a := range r.Attrs {
		if a.Key == "text" {
			(*h.logged)()
		}
	}
	return h.Handler.Handle(ctx, r)
}

// While a script holds the command lock, other clients may read only the keys that the script has not changed, so
// that they never see its partial effects.
//
//ci:race
func TestBypassingReadSeesNoPartOfAScript(t *testing.T) {
	var logged func()
	hook := func(_ int, c *resp.Config) { c.Logger = slog.New(logHook{c.Logger.Handler(), &logged}) }
	cluster.Run(t, cluster.Options{ConfigureServer: hook}, func(c *cluster.Cluster) {
		primary, got := c.Nodes[c.AwaitPrimary()].Server, ""
		logged = func() { got = fmt.Sprint(primary.Bypasses("k"), primary.Bypasses("other")) }
		writer := c.Client(c.Replicas()[0])
		writer.Run("MSET k whole other v")
		for call, want := range map[string]string{"'GET', 'k'": "true true", "'SET', 'k', 'part'": "false true", "'DEL', 'k'": "false true", "'FLUSHDB'": "false false"} {
			writer.Do("EVAL", "redis.call("+call+") redis.log(redis.LOG_WARNING, 'halfway')", "0")
			if got != want {
				t.Errorf("Bypasses of k and other after %s = %s, want %s", call, got, want)
			}
		}
	})
}
