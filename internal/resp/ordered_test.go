// SPDX-License-Identifier: Apache-2.0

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
	"lateral/cache"
	"lateral/internal/testutil/memfs"
	"lateral/internal/testutil/memnet"
	"lateral/internal/testutil/resptest"
)

func (c *orderedCluster) expectPrimary(want int) {
	c.t.Helper()
	if got := c.awaitOnePrimary(); got != want {
		c.t.Errorf("the primary is h%d, and not h%d", got, want)
	}
}

// settle lets everything arrive that is under way.
func settle() { time.Sleep(10 * hop) }

func TestOrderedPipelineIsOneRoundTrip(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		for host := range c.hosts {
			var requests []string
			for i := range 20 {
				requests = append(requests, fmt.Sprint("SET k ", i), "GET k")
			}
			began := time.Now()
			got := try(c.client(host), requests...)
			if took := time.Since(began); got != "19" || took != 2*hop {
				t.Errorf("h%d: %q after %v", host, got, took)
			}
		}
	})
}

func TestOrderedBlockedClientsAreServedInOrder(t *testing.T) {
	inOrderedCluster(t, 3, func(c *orderedCluster) {
		var workers []*conn
		for _, host := range []int{2, 1, 3, 2, 1} {
			w := c.client(host)
			w.send("BLPOP", "jobs", "0")
			workers = append(workers, w)
			settle()
		}
		workers[3].Close()
		settle()
		c.client(3).expect("#5", "RPUSH", "jobs", "a", "b", "c", "d", "e")
		for i, want := range map[int]string{0: "a", 1: "b", 2: "c", 4: "d"} {
			if got := workers[i].answer(); got != "[jobs "+want+"]" {
				t.Errorf("worker %d got %s, want %s", i, got, want)
			}
		}
		c.client(2).expect("[e]", "LRANGE", "jobs", "0", "-1")
	})
}

func TestOrderedBlockedClientTimesOut(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		worker := c.client(2)
		began := time.Now()
		worker.expect("nil", "BLMOVE", "jobs", "taken", "LEFT", "LEFT", "3")
		if took := time.Since(began); took != 3*time.Second+2*hop {
			t.Errorf("it waited for %v", took)
		}
		c.client(1).expect("#1", "RPUSH", "jobs", "a")
		worker.expect("#1", "LLEN", "jobs")
	})
}

func TestOrderedBlockedClientsFollowThePrimary(t *testing.T) {
	inOrderedCluster(t, 3, func(c *orderedCluster) {
		workers := []*conn{c.client(1), c.client(2), c.client(3)}
		for _, w := range workers {
			w.send("BRPOP", "jobs", "60")
		}
		settle()
		try(c.client(2), takeRole...)
		c.expectPrimary(2)
		c.client(3).expect("#3", "RPUSH", "jobs", "x", "x", "x")
		for _, w := range workers {
			if got := w.answer(); got != "[jobs x]" {
				t.Errorf("after the handover: %s", got)
			}
		}
		workers[0].send("BRPOP", "jobs", "60")
		settle()
		c.crash(2)
		c.client(3).expect("#1", "RPUSH", "jobs", "y")
		if got := workers[0].answer(); got != "[jobs y]" {
			t.Errorf("after the crash: %s", got)
		}
	})
}

func TestOrderedWatch(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		one, two := c.client(1), c.client(2)
		one.expect("#1", "HSET", "h", "f", "1")
		for change, want := range map[string]string{"GET other": "[#1]", "HSET h f 2": "nil", "EXPIRE h 100": "nil", "SET absent x": "nil"} {
			try(one, "DEL done absent")
			two.expect("OK", "WATCH", "h", "absent")
			one.words(change)
			if got := try(two, "MULTI", "INCR done", "EXEC"); got != want {
				t.Errorf("after %s: %s, want %s", change, got, want)
			}
		}
		c.expectPrimary(1)
	})
}

func TestOrderedTransactionSelects(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		two := c.client(2)
		try(two, "MULTI", "SET k a", "SELECT 1", "SET k b", "EXEC")
		two.expect("b", "GET", "k")
		two.expect("OK", "WATCH", "k")
		two.expect("OK", "SET", "k", "c")
		if got := try(two, "MULTI", "SELECT 0", "SET k d", "EXEC", "GET k"); got != "c" {
			t.Errorf("after a transaction that has not run: %s", got)
		}
		two.expect("#0", "MOVE", "k", "0")
		c.expectPrimary(1)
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
			inOrderedCluster(t, 2, func(c *orderedCluster) {
				try(c.client(2), requests...)
				for host, want := range map[int]string{1: "nil", 2: "x"} {
					conn := c.client(host)
					conn.expect("1", "GET", "n")
					if got := try(conn, "SELECT 2", "GET mine"); got != want {
						t.Errorf("the local region of h%d has %s", host, got)
					}
				}
				c.expectPrimary(2)
			})
		})
	}
}

func TestOrderedNodesWithDifferentMaps(t *testing.T) {
	swapped := func(c *orderedCluster) {
		c.mapping = func(host int) string { return map[int]string{1: "0=A,1=B", 2: "0=B,1=A"}[host] }
	}
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		var racing sync.WaitGroup
		for host := range c.hosts {
			conn := c.client(host)
			conn.expect("OK", "SELECT", fmt.Sprint(host-1))
			racing.Go(func() {
				for range 20 {
					conn.do("INCR", "n")
				}
			})
		}
		racing.Wait()
		c.client(1).expect("40", "GET", "n")
		c.client(2).expect("nil", "GET", "n")
	}, swapped)
}

// A subscriber on any host finds the writes that came before a message.
func TestOrderedMessageFollowsItsWrites(t *testing.T) {
	for _, publisher := range []int{1, 2} {
		inOrderedCluster(t, 3, func(c *orderedCluster) {
			c.delay(1, 3, 20*hop)
			subscriber, reader := c.client(3), c.client(3)
			subscriber.expect("[subscribe news #1]", "SUBSCRIBE", "news")
			for i, requests := range [][]string{
				{"SET k 0", "PUBLISH news 0"},
				{"MULTI", "PUBLISH news 1", "SET k 1", "EXEC"},
				{`EVAL "redis.call('PUBLISH', 'news', 2) redis.call('SET', KEYS[1], 2)" 1 k`},
			} {
				writer := c.client(publisher)
				go try(writer, requests...)
				if got := subscriber.answer(); got != fmt.Sprintf("[message news %d]", i) {
					t.Fatal(got)
				}
				reader.expect(fmt.Sprint(i), "GET", "k")
				time.Sleep(moment)
			}
		})
	}
}

func TestOrderedScriptCountsSubscribers(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		for host := range c.hosts {
			c.client(host).expect("[psubscribe n* #1]", "PSUBSCRIBE", "n*")
		}
		c.client(2).expect("#1", "EVAL", "redis.call('SET', KEYS[1], 1) return redis.call('PUBLISH', 'news', 1)", "1", "k")
	})
}

func TestOrderedEventsHaveTheirNames(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		subscriber, two := c.client(2), c.client(2)
		two.expect("OK", "CONFIG", "SET", "notify-keyspace-events", "KA")
		subscriber.expect("[subscribe __keyspace@0__:k #1]", "SUBSCRIBE", "__keyspace@0__:k")
		for _, writer := range []*conn{two, c.client(1)} {
			try(writer, "INCR k", "APPEND k 1", "DEL k", "RPUSH k a", "LPOP k")
			for _, want := range strings.Fields("incrby append del rpush lpop del") {
				if got := subscriber.answer(); got != "[message __keyspace@0__:k "+want+"]" {
					t.Errorf("%s, want %s", got, want)
				}
			}
		}
	})
}

func TestOrderedNoLoop(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		two := c.client(2)
		try(two, "HELLO 3", "CLIENT TRACKING on NOLOOP", "GET own", "GET other")
		two.expect("OK", "SET", "own", "x")
		c.client(1).expect("OK", "SET", "other", "x")
		if got := two.answer(); got != ">invalidate [other]<" {
			t.Error(got)
		}
	})
}

func TestOrderedScriptIsTracked(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		two := c.client(2)
		try(two, "HELLO 3", "CLIENT TRACKING on", `EVAL "return redis.call('GET', 'read')" 0`)
		c.client(1).expect("OK", "SET", "read", "x")
		if got := two.answer(); got != ">invalidate [read]<" {
			t.Error(got)
		}
	})
}

func TestOrderedGoAPI(t *testing.T) {
	inOrderedCluster(t, 3, func(c *orderedCluster) {
		ctx := context.Background()
		regions := map[int]*lateral.Region[string]{}
		for host, h := range c.hosts {
			r, err := lateral.In(h.node, "A", lateral.Text)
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
			t.Errorf("%d hosts have taken one token", takers)
		}
		c.client(2).expect("#15", "STRLEN", "tally")
		if err := regions[2].Put(ctx, strings.Repeat("k", cache.MaxKey+1), "v"); !errors.Is(err, cache.ErrKey) && !errors.Is(err, cache.ErrTooLarge) {
			t.Errorf("a key that is too long: %v", err)
		}
		c.expectPrimary(1)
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

// The scenarios of all commands are answered by a node that forwards as they are by one alone.
func TestOrderedScenarios(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		alone := &orderedCluster{t: c.t, net: memnet.New(), hosts: map[int]*orderedHost{}, file: c.file, mapping: c.mapping}
		alone.disks = map[int]*memfs.Disk{}
		alone.start(1)
		defer alone.crash(1)
		alone.awaitReady(1)
		c.delay(1, 2, 0)
		c.delay(2, 1, 0)
		for _, scenario := range resptest.ReadScenarios(t, "command/testdata/*.txt") {
			theirs, ours := alone.client(1), c.client(2)
			try(theirs, "FLUSHALL")
			try(ours, "FLUSHALL")
			try(c.client(1), takeRole...)
			for _, step := range scenario {
				if step.Reply == "blocked" || strings.HasPrefix(step.Request, "WAIT ") {
					continue
				}
				var args []string
				for _, word := range resptest.Words(step.Request) {
					args = append(args, string(word))
				}
				if a, b := theirs.do(args...), ours.do(args...); !alike(args, a, b) && !varies(args) {
					t.Errorf("%s: %s\nalone:     %s\nforwarded: %s", step.Where, step.Request, a, b)
				}
			}
			synctest.Wait()
		}
	}, func(c *orderedCluster) { c.mapping = func(int) string { return "0=A,1=B" } })
}

func TestOrderedWaitInTransaction(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		for host := range c.hosts {
			if got := try(c.client(host), "MULTI", "SET a 1", "WAIT 0 0", "SET b 1", "EXEC"); !strings.HasSuffix(got, " OK]") {
				t.Errorf("h%d: %s", host, got)
			}
		}
	})
}

func TestOrderedScanStaysOnItsNode(t *testing.T) {
	inOrderedCluster(t, 2, func(c *orderedCluster) {
		two := c.client(2)
		for i := range 200 {
			c.client(1).do("SET", fmt.Sprint("k", i), "v")
		}
		want := two.do("SCAN", "0", "COUNT", "50")
		io.WriteString(two, "SET k0 v\r\nSCAN 0 COUNT 50\r\nPING\r\n")
		two.answer()
		if got := two.answer(); got != want {
			t.Errorf("within a pipeline %s, alone %s", got, want)
		}
	})
}

func TestOrderedBlockedClientsOutlastHandovers(t *testing.T) {
	inOrderedCluster(t, 3, func(c *orderedCluster) {
		var workers []*conn
		for range 8 {
			w := c.client(3)
			w.send("BLPOP", "jobs", "0")
			workers = append(workers, w)
			settle()
		}
		for i := range 12 {
			try(c.client(1+i%2), takeRole...)
			time.Sleep(3 * time.Second)
		}
		c.client(1).words("RPUSH jobs 0 1 2 3 4 5 6 7")
		for i, w := range workers {
			if got := w.answer(); got != fmt.Sprintf("[jobs %d]", i) {
				t.Errorf("worker %d got %s", i, got)
			}
		}
	})
}
