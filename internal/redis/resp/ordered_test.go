// SPDX-License-Identifier: Apache-2.0

//go:build ci

package resp_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/cluster"
	"lateral/internal/testutil/clustertest"
	"lateral/internal/testutil/respconn"
	"lateral/internal/testutil/resptest"
)

// leaveOrder performs the first step of a shutdown: the node stops being a primary or in-sync replica, but keeps
// its clients.
func leaveOrder(t testing.TB, n *cluster.Node) { clustertest.OrderOf(n).Views.Stop(t.Context()) }

// handOver makes host 1, the primary of three hosts, step down. It returns the new primary.
func handOver(c *cluster.Cluster) (heir int) {
	leaveOrder(c.T, c.Nodes[1])
	time.Sleep(time.Second)
	for _, host := range []int{2, 3} {
		if clustertest.OrderOf(c.Nodes[host]).IsActivePrimary() {
			return host
		}
	}
	c.T.Fatal("no other host has become the primary")
	return 0
}

func TestOrderedPipelineIsOneRoundTrip(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for host := range c.Nodes {
			var requests []string
			for i := range 20 {
				requests = append(requests, fmt.Sprint("SET k ", i), "GET k")
			}
			began := time.Now()
			got := c.Client(host).Try(requests...)
			if took := time.Since(began); got != "19" || took != 2*cluster.Hop {
				t.Errorf("h%d: last reply = %q after %v, want 19 after one round trip", host, got, took)
			}
		}
	})
}

func TestOrderedBlockedClientsAreServedInOrder(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		var workers []*respconn.Conn
		for _, host := range []int{2, 1, 3, 2, 1} {
			w := c.Client(host)
			w.Send("BLPOP", "jobs", "0")
			workers = append(workers, w)
			clustertest.Settle()
		}
		workers[3].Close()
		clustertest.Settle()
		c.Client(3).Expect("#5", "RPUSH", "jobs", "a", "b", "c", "d", "e")
		for i, want := range map[int]string{0: "a", 1: "b", 2: "c", 4: "d"} {
			if got := workers[i].Receive(); got != "[jobs "+want+"]" {
				t.Errorf("worker %d got %s, want %s", i, got, want)
			}
		}
		c.Client(2).Expect("[e]", "LRANGE", "jobs", "0", "-1")
	})
}

func TestOrderedBlockedClientTimesOut(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		worker := c.Client(2)
		began := time.Now()
		worker.Expect("nil", "BLMOVE", "jobs", "taken", "LEFT", "LEFT", "3")
		if took := time.Since(began); took != 3*time.Second+2*cluster.Hop {
			t.Errorf("BLMOVE took %v, want 3s plus one round trip", took)
		}
		c.Client(1).Expect("#1", "RPUSH", "jobs", "a")
		worker.Expect("#1", "LLEN", "jobs")
	})
}

func TestOrderedBlockedClientsFollowThePrimary(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		workers := []*respconn.Conn{c.Client(1), c.Client(2), c.Client(3)}
		for _, w := range workers {
			w.Send("BRPOP", "jobs", "60")
		}
		clustertest.Settle()
		heir := handOver(c)
		other := c.Client(5 - heir)
		other.Expect("#3", "RPUSH", "jobs", "x", "x", "x")
		for _, w := range workers {
			if got := w.Receive(); got != "[jobs x]" {
				t.Errorf("BRPOP after the handover = %s, want [jobs x]", got)
			}
		}
		workers[0].Send("BRPOP", "jobs", "60")
		clustertest.Settle()
		c.Kill(heir)
		other.Expect("#1", "RPUSH", "jobs", "y")
		if got := workers[0].Receive(); got != "[jobs y]" {
			t.Errorf("BRPOP after the crash = %s, want [jobs y]", got)
		}
	})
}

//ci:race
func TestOrderedWatch(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		one, two := c.Client(1), c.Client(2)
		one.Expect("#1", "HSET", "h", "f", "1")
		for change, want := range map[string]string{"GET other": "[#1]", "HSET h f 2": "nil", "EXPIRE h 100": "nil", "SET absent x": "nil"} {
			one.Try("DEL done absent")
			two.Expect("OK", "WATCH", "h", "absent")
			one.Words(change)
			if got := two.Try("MULTI", "INCR done", "EXEC"); got != want {
				t.Errorf("EXEC after %s = %s, want %s", change, got, want)
			}
		}
		clustertest.ExpectPrimary(c, 1)
	})
}

func TestOrderedTransactionSelects(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		two := c.Client(2)
		two.Try("MULTI", "SET k a", "SELECT 1", "SET k b", "EXEC")
		two.Expect("b", "GET", "k")
		two.Expect("OK", "WATCH", "k")
		two.Expect("OK", "SET", "k", "c")
		if got := two.Try("MULTI", "SELECT 0", "SET k d", "EXEC", "GET k"); got != "c" {
			t.Errorf("GET after an aborted transaction = %s, want c", got)
		}
		two.Expect("#0", "MOVE", "k", "0")
		clustertest.ExpectPrimary(c, 1)
	})
}

func TestOrderedRequestsThatNeedTheirNode(t *testing.T) {
	const undeclared = `"redis.call('SELECT', 2) redis.call('SET', 'mine', 'x') redis.call('SELECT', 0) return redis.call('INCR', 'n')"`
	for name, requests := range map[string][]string{
		"transaction":                {"MULTI", "SELECT 2", "SET mine x", "SELECT 0", "INCR n", "EXEC"},
		"script":                     {"EVAL " + undeclared + " 1 n"},
		"script of another database": {"SELECT 2", "SET mine x", `EVAL "redis.call('SELECT', 0) pcall(redis.call, 'INCR', 'n')" 0`},
	} {
		t.Run(name, func(t *testing.T) {
			clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
				c.Client(2).Try(requests...)
				for host, want := range map[int]string{1: "nil", 2: "x"} {
					conn := c.Client(host)
					conn.Expect("1", "GET", "n")
					if got := conn.Try("SELECT 2", "GET mine"); got != want {
						t.Errorf("GET in the local region of h%d = %s, want %s", host, got, want)
					}
				}
				clustertest.ExpectPrimary(c, 1)
			})
		})
	}
}

func TestOrderedNodesWithDifferentMaps(t *testing.T) {
	swapped := func(c *cluster.Options) {
		c.Map = func(host int) string { return map[int]string{1: "0=A,1=B", 2: "0=B,1=A"}[host] }
	}
	clustertest.InOrderedCluster(t, 2, func(c *cluster.Cluster) {
		var racing sync.WaitGroup
		for host := range c.Nodes {
			conn := c.Client(host)
			conn.Expect("OK", "SELECT", fmt.Sprint(host-1))
			racing.Go(func() {
				for range 20 {
					conn.Do("INCR", "n")
				}
			})
		}
		racing.Wait()
		c.Client(1).Expect("40", "GET", "n")
		c.Client(2).Expect("nil", "GET", "n")
		clustertest.ExpectPrimary(c, 1)
	}, swapped)
}

// When a subscriber receives a message, its host already has the writes that preceded the PUBLISH or were in the same
// transaction or script.
func TestOrderedMessageFollowsItsWrites(t *testing.T) {
	for _, publisher := range []int{1, 2} {
		cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
			c.Delay(1, 3, 20*cluster.Hop)
			subscriber, reader := c.Client(3), c.Client(3)
			subscriber.Expect("[subscribe news #1]", "SUBSCRIBE", "news")
			for i, requests := range [][]string{
				{"SET k 0", "PUBLISH news 0"},
				{"MULTI", "PUBLISH news 1", "SET k 1", "EXEC"},
				{`EVAL "redis.call('PUBLISH', 'news', 2) redis.call('SET', KEYS[1], 2)" 1 k`},
			} {
				writer := c.Client(publisher)
				go writer.Try(requests...)
				if got := subscriber.Receive(); got != fmt.Sprintf("[message news %d]", i) {
					t.Fatalf("subscriber received %s, want message %d", got, i)
				}
				reader.Expect(fmt.Sprint(i), "GET", "k")
				time.Sleep(moment)
			}
		})
	}
}

//ci:race
func TestOrderedScriptCountsSubscribers(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for host := range c.Nodes {
			c.Client(host).Expect("[psubscribe n* #1]", "PSUBSCRIBE", "n*")
		}
		c.Client(2).Expect("#2", "EVAL", "redis.call('SET', KEYS[1], 1) return redis.call('PUBLISH', 'news', 1)", "1", "k")
	})
}

func TestOrderedEventsHaveTheirNames(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		subscriber, two := c.Client(2), c.Client(2)
		two.Expect("OK", "CONFIG", "SET", "notify-keyspace-events", "KA")
		subscriber.Expect("[subscribe __keyspace@0__:k #1]", "SUBSCRIBE", "__keyspace@0__:k")
		for _, writer := range []*respconn.Conn{two, c.Client(1)} {
			writer.Try("INCR k", "APPEND k 1", "DEL k", "RPUSH k a", "LPOP k")
			for _, want := range strings.Fields("incrby append del rpush lpop del") {
				if got := subscriber.Receive(); got != "[message __keyspace@0__:k "+want+"]" {
					t.Errorf("notification = %s, want %s", got, want)
				}
			}
		}
	})
}

//ci:race
func TestOrderedNoLoop(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		two := c.Client(2)
		two.Try("HELLO 3", "CLIENT TRACKING on NOLOOP", "GET own", "GET other")
		two.Expect("OK", "SET", "own", "x")
		c.Client(1).Expect("OK", "SET", "other", "x")
		if got := two.Receive(); got != ">invalidate [other]<" {
			t.Errorf("push = %s, want >invalidate [other]<", got)
		}
	})
}

//ci:race
func TestOrderedScriptIsTracked(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		two := c.Client(2)
		two.Try("HELLO 3", "CLIENT TRACKING on", `EVAL "return redis.call('GET', 'read')" 0`)
		c.Client(1).Expect("OK", "SET", "read", "x")
		if got := two.Receive(); got != ">invalidate [read]<" {
			t.Errorf("push = %s, want >invalidate [read]<", got)
		}
	})
}

//ci:race
func TestOrderedGoAPI(t *testing.T) {
	clustertest.InOrderedCluster(t, 3, func(c *cluster.Cluster) {
		ctx := context.Background()
		regions := map[int]*lateral.Region[string]{}
		for host, h := range c.Nodes {
			r, err := lateral.In(h.Node, "A", lateral.Text)
			if err != nil {
				t.Fatal(err)
			}
			regions[host] = r
		}
		var racing sync.WaitGroup
		var taken sync.Map
		regions[3].Put(ctx, "token", "once")
		for host, r := range regions {
			racing.Go(func() {
				if _, ok, err := r.Take(ctx, "token"); ok && err == nil {
					taken.Store(host, true)
				}
				for range 5 {
					addUnderLock(t, r)
				}
			})
		}
		racing.Wait()
		takers := 0
		for range taken.Range {
			takers++
		}
		if takers != 1 {
			t.Errorf("Take succeeded on %d hosts, want 1", takers)
		}
		c.Client(2).Expect("#15", "STRLEN", "tally")
		if err := regions[2].Put(ctx, strings.Repeat("k", cache.MaxKey+1), "v"); !errors.Is(err, cache.ErrKey) && !errors.Is(err, cache.ErrTooLarge) {
			t.Errorf("Put with an oversized key = %v, want ErrKey or ErrTooLarge", err)
		}
		clustertest.ExpectPrimary(c, 1)
	})
}

func addUnderLock(t *testing.T, r *lateral.Region[string]) {
	ctx := context.Background()
	lock, err := r.Lock(ctx, "lock", time.Minute)
	if err != nil {
		t.Error(err)
		return
	}
	tally, _, getErr := r.Get(ctx, "tally")
	if err := errors.Join(getErr, r.Put(ctx, "tally", tally+"x"), lock.Extend(ctx, time.Minute), lock.Unlock(ctx)); err != nil {
		t.Error(err)
	}
}

// A replica that forwards commands gives the same replies to the command scenarios as a standalone node.
//
//ci:race
func TestOrderedScenarios(t *testing.T) {
	clustertest.InOrderedCluster(t, 2, compareScenarios, func(c *cluster.Options) { c.Map = cluster.Same("0=A,1=B") })
}

func TestRelayedScenarios(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		c.Stop(2)
		startSlowly(c, 2)
		compareScenarios(c)
		expectRelays(c, 2)
	})
}

func compareScenarios(c *cluster.Cluster) {
	t := c.T
	alone := cluster.New(c.T, c.Options)
	alone.Boot(1)
	c.Delay(1, 2, 0)
	c.Delay(2, 1, 0)
	for _, scenario := range resptest.ReadScenarios(t, "../command/testdata/*.txt") {
		theirs, ours := alone.Client(1), c.Client(2)
		theirs.Try("FLUSHALL")
		ours.Try("FLUSHALL")
		for _, step := range scenario {
			if step.Reply == "blocked" || strings.HasPrefix(step.Request, "WAIT ") {
				continue
			}
			var args []string
			for _, word := range resptest.Words(step.Request) {
				args = append(args, string(word))
			}
			if a, b := theirs.Do(args...), ours.Do(args...); !alike(args, a, b) && !varies(args) {
				t.Errorf("%s: %s\nalone:     %s\nforwarded: %s", step.Where, step.Request, a, b)
			}
		}
		synctest.Wait()
	}
}

func TestOrderedWaitInTransaction(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		for host := range c.Nodes {
			if got := c.Client(host).Try("MULTI", "SET a 1", "WAIT 0 0", "SET b 1", "EXEC"); !strings.HasSuffix(got, " OK]") {
				t.Errorf("h%d: EXEC = %s, want the SET after WAIT to succeed", host, got)
			}
		}
	})
}

func TestOrderedScanStaysOnItsNode(t *testing.T) {
	cluster.Run(t, cluster.Options{}, func(c *cluster.Cluster) {
		two := c.Client(2)
		for i := range 200 {
			c.Client(1).Do("SET", fmt.Sprint("k", i), "v")
		}
		want := two.Do("SCAN", "0", "COUNT", "50")
		io.WriteString(two, "SET k0 v\r\nSCAN 0 COUNT 50\r\nPING\r\n")
		two.Receive()
		if got := two.Receive(); got != want {
			t.Errorf("pipelined SCAN = %s, want %s", got, want)
		}
	})
}

func TestOrderedBlockedClientsOutlastHandovers(t *testing.T) {
	cluster.Run(t, cluster.Options{Hosts: 3}, func(c *cluster.Cluster) {
		leaveOrder(c.T, c.Nodes[3])
		var workers []*respconn.Conn
		for range 8 {
			w := c.Client(3)
			w.Send("BLPOP", "jobs", "0")
			workers = append(workers, w)
			clustertest.Settle()
		}
		for range 12 {
			primary := 1
			if !clustertest.OrderOf(c.Nodes[1]).IsActivePrimary() {
				primary = 2
			}
			c.Restart(primary)
			time.Sleep(3 * time.Second)
		}
		c.Client(1).Words("RPUSH jobs 0 1 2 3 4 5 6 7")
		for i, w := range workers {
			if got := w.Receive(); got != fmt.Sprintf("[jobs %d]", i) {
				t.Errorf("worker %d got %s, want job %d", i, got, i)
			}
		}
	})
}
