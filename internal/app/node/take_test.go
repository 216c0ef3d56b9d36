// SPDX-License-Identifier: Apache-2.0

//go:build ci

package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// ways gives each direction between n hosts a random delay below most.
func (c *services) ways(rnd *rand.Rand, n int, most time.Duration) {
	for i := 1; i <= n; i++ {
		for j := 1; j <= n; j++ {
			if i != j {
				c.slow(time.Duration(rnd.Int64N(int64(most))), i, j)
			}
		}
	}
}

// takers runs two concurrent Takes of key on each of n nodes. It returns how many got the value, and
// how many failed with ErrNotReplicated or ErrClosed.
func (c *services) takers(rnd *rand.Rand, n int, key string) (winners int64, refused int64) {
	var won, no atomic.Int64
	var all sync.WaitGroup
	for i := range 2 * n {
		name := fmt.Sprint(i%n + 1)
		node := c.nodes[name]
		pause := time.Duration(rnd.Int64N(int64(40 * time.Millisecond)))
		all.Go(func() {
			time.Sleep(pause)
			rep, err := node.Do(context.Background(), cache.Command{Op: cache.Take, Region: "Rep", Key: key})
			switch {
			case errors.Is(err, cache.ErrNotReplicated) || errors.Is(err, cache.ErrClosed):
				no.Add(1)
			case err != nil:
				c.T.Error(err)
			case rep.Found:
				won.Add(1)
				if rep.Element.Value.Bytes != "v" {
					c.T.Errorf("took %q, want v", rep.Element.Value.Bytes)
				}
			}
		})
	}
	all.Wait()
	return won.Load(), no.Load()
}

// If several callers Take a key concurrently, exactly one gets the value, whatever the network delays.
//
//ci:race
func TestTakeOnce(t *testing.T) {
	for seed := range lab.Count[uint64](3, 20) {
		inBubble(t, func(c *services) {
			const n = 3
			c.sessionNodes(n, sessionRegion)
			rnd := rand.New(rand.NewPCG(seed, 3))
			for i := range 25 {
				key := fmt.Sprint("s", i)
				c.put("1", "Rep", key, "v")
				c.ways(rnd, n, 30*time.Millisecond)
				if rnd.IntN(2) == 0 {
					time.Sleep(30 * time.Millisecond) // without this pause, some nodes must fetch the value from peers
				}
				if won, refused := c.takers(rnd, n, key); won != 1 || refused != 0 {
					c.T.Errorf("seed %d, %s: %d winners, %d refused", seed, key, won, refused)
				}
				time.Sleep(30 * time.Millisecond) // let the removal spread from a majority to all nodes
				for j := 1; j <= n; j++ {
					if won, err := c.in(fmt.Sprint(j), "Rep").Touch(c.T.Context(), key); won || err != nil {
						c.T.Errorf("seed %d: it is there after it was taken: %v", seed, err)
					}
				}
			}
		})
	}
}

// During crashes and partitions, at most one Take gets an element.
func TestTakeAmongFaults(t *testing.T) {
	seeds := lab.Count[uint64](10, 60)
	wins := int64(0)
	for seed := range seeds {
		inBubble(t, func(c *services) {
			const n = 3
			c.sessionNodes(n, sessionRegion)
			rnd := rand.New(rand.NewPCG(seed, 4))
			if err := c.in("1", "Rep").PutAcks(c.T.Context(), "k", "v", 2); err != nil {
				c.T.Fatal(err)
			}
			c.ways(rnd, n, 30*time.Millisecond)
			when := time.Duration(rnd.Int64N(int64(150 * time.Millisecond)))
			i := rnd.IntN(n) + 1
			time.AfterFunc(when, func() {
				if seed%2 == 0 {
					c.die(fmt.Sprint(i))
				} else {
					c.Net.Partition(hostAddr(i), hostAddr(i%n+1))
					c.Net.Partition(hostAddr(i), hostAddr((i+1)%n+1))
				}
			})
			won, _ := c.takers(rnd, n, "k")
			time.Sleep(time.Second) // let the quorum votes of unfinished Takes expire
			again, _ := c.takers(rnd, n, "k")
			time.Sleep(10 * time.Second)
			last, _ := c.takers(rnd, n, "k")
			if seed%2 == 1 {
				c.Net.HealAll()
				time.Sleep(10 * time.Second)
				healed, _ := c.takers(rnd, n, "k")
				last += healed
			}
			if wins += won + again + last; won+again+last > 1 {
				c.T.Errorf("seed %d: %d+%d+%d winners", seed, won, again, last)
			}
		})
	}
	if wins < lab.Count[int64](1, 50) {
		t.Errorf("%d of %d were taken at all", wins, seeds)
	}
}

// During a partition, Take succeeds only on the side with a majority. In an even split, both sides
// fail.
func TestTakePartitioned(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(3, sessionRegion)
		if err := c.in("1", "Rep").PutAcks(c.T.Context(), "k", "v", 2); err != nil {
			c.T.Fatal(err)
		}
		for _, i := range []int{2, 3} {
			c.Net.Partition(hostAddr(1), hostAddr(i))
		}
		for range 2 { // before and after the partition is detected
			began := time.Now()
			if _, ok, err := c.in("1", "Rep").Take(c.T.Context(), "k"); ok || !errors.Is(err, cache.ErrNotReplicated) || time.Since(began) > 250*time.Millisecond {
				c.T.Fatalf("Take in the minority = %v, %v after %v, want ErrNotReplicated within 250ms", ok, err, time.Since(began))
			}
			c.expect("1", "Rep", "k", "v") // the failed Take removed nothing
			time.Sleep(7 * time.Second)
		}
		if v, ok, err := c.in("2", "Rep").Take(c.T.Context(), "k"); !ok || err != nil || v != "v" {
			c.T.Fatalf("Take in the majority = %q, %v, %v, want v", v, ok, err)
		}
		c.Net.HealAll()
		c.within(5*time.Second, 3)
		time.Sleep(time.Second)
		if _, ok, err := c.in("1", "Rep").Take(c.T.Context(), "k"); ok || err != nil {
			c.T.Errorf("Take after recovery = %v, %v, want a miss", ok, err)
		}
	})
	inBubble(t, func(c *services) {
		c.sessionNodes(2, sessionRegion)
		c.put("1", "Rep", "k", "v")
		time.Sleep(10 * time.Millisecond)
		c.Net.Partition(hostAddr(1), hostAddr(2))
		time.Sleep(7 * time.Second)
		for _, name := range []string{"1", "2"} {
			if _, ok, err := c.in(name, "Rep").Take(c.T.Context(), "k"); ok || !errors.Is(err, cache.ErrNotReplicated) {
				c.T.Errorf("Take in an even split = %v, %v, want ErrNotReplicated", ok, err)
			}
		}
		c.nodes["2"].Close() // the partition blocks the drain and the shutdown message
		delete(c.nodes, "2")
		c.Net.HealAll()
		time.Sleep(4 * time.Minute) // node 2 is forgotten after MemberTimeout
		if _, ok, err := c.in("1", "Rep").Take(c.T.Context(), "k"); !ok || err != nil {
			c.T.Errorf("Take on the only member = %v, %v, want success", ok, err)
		}
	})
}

// Take of a local-only value succeeds exactly once. Take fails in an invalidated region and for a prefix.
func TestTakeAlone(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(2, sessionRegion)
		c.local("1", "Loc", "k", "v")
		c.local("1", "Rep", "k", "aside")
		c.local("1", "Inv", "k", "v")
		for region, want := range map[string]string{"Loc": "v", "Rep": "aside"} {
			if v, ok, err := c.in("1", region).Take(c.T.Context(), "k"); v != want || !ok || err != nil {
				c.T.Errorf("Take in %s = %q, %v, %v, want the local value", region, v, ok, err)
			}
			if _, ok, err := c.in("1", region).Take(c.T.Context(), "k"); ok || err != nil {
				c.T.Errorf("second Take in %s = %v, %v, want a miss", region, ok, err)
			}
		}
		if _, ok, err := c.in("1", "Inv").Take(c.T.Context(), "k"); ok || !errors.Is(err, cache.ErrNotReplicated) {
			c.T.Errorf("Inv: %v, %v, want ErrNotReplicated", ok, err)
		}
		if _, _, err := c.in("1", "Rep").Take(c.T.Context(), "p:"); !errors.Is(err, cache.ErrKey) {
			c.T.Errorf("a prefix: %v, want ErrKey", err)
		}
	})
}

// A key that is put again after a Take can be taken again immediately.
func TestTakeAgain(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(3, sessionRegion)
		c.ways(rand.New(rand.NewPCG(1, 5)), 3, 10*time.Millisecond)
		for i := range 30 {
			from, to := c.in(fmt.Sprint(i%3+1), "Rep"), c.in(fmt.Sprint((i+1)%3+1), "Rep")
			if err := from.PutAcks(c.T.Context(), "k", fmt.Sprint(i), 2); err != nil {
				c.T.Fatal(err)
			}
			if v, ok, err := to.Take(c.T.Context(), "k"); !ok || err != nil || v != fmt.Sprint(i) {
				c.T.Fatalf("round %d: %q, %v, %v", i, v, ok, err)
			}
		}
	})
}

// Concurrent Takes of a local-only value have exactly one winner. The test starts a second Take at each point where
// the first reads the clock.
func TestTakeOnceWithoutVotes(t *testing.T) {
	for name, region := range map[string]string{"local region": "Loc", "local value": "Rep", "only on disk": "Kept"} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			inBubble(t, func(c *services) {
				c.interleaveTakes(region, onDisk(dir, "jcs.region.Kept.cacheattributes.MaxObjects=0"))
			})
		})
	}
}

func (c *services) interleaveTakes(region string, lines []string) {
	var winners, countdown atomic.Int64
	var second sync.WaitGroup
	take := func() {
		_, found, err := c.in("1", region).Take(c.T.Context(), "k")
		if err != nil {
			c.T.Error(err)
		}
		if found {
			winners.Add(1)
		}
	}
	c.now = func(string) func() time.Time {
		return func() time.Time {
			if countdown.Add(-1) == 0 {
				second.Go(take)
				for i := 0; i < 100_000 && winners.Load() == 0; i++ { // bounded, because the second Take may be blocked by the first
					runtime.Gosched()
				}
			}
			return time.Now()
		}
	}
	c.sessionNodes(1, lines...)
	for moment := int64(1); ; moment++ {
		c.local("1", region, "k", "v")
		c.written("1", "Kept")
		synctest.Wait()
		countdown.Store(moment)
		take()
		interrupted := countdown.Swap(0) <= 0
		second.Wait()
		if won := winners.Swap(0); won != 1 {
			c.T.Errorf("moment %d: %d winners", moment, won)
		}
		if !interrupted {
			return
		}
	}
}

// If a joining node is disconnected after receiving a key but before finishing its full sync, Take fails there with
// ErrLoading. Exactly one caller on the other nodes gets the value.
func TestTakeBeforeLoad(t *testing.T) {
	inBubble(t, func(c *services) {
		c.sessionNodes(2, sessionRegion)
		c.put("1", "Rep", "k", "v")
		c.slow(20*time.Millisecond, 3, 1, 2)
		c.own(3, sessionRegion)
		c.until(time.Second, "copied", func() bool { return c.region("3", "Rep").Elements == 1 })
		c.die("3")
		if _, ok, err := c.in("3", "Rep").Take(c.T.Context(), "k"); ok || !errors.Is(err, cache.ErrLoading) {
			c.T.Errorf("the node that was not loaded: %v, %v", ok, err)
		}
		if won, refused := c.takers(rand.New(rand.NewPCG(1, 6)), 2, "k"); won != 1 || refused != 0 {
			c.T.Errorf("the others: %d winners, %d refused", won, refused)
		}
	})
}
