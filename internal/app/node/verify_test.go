// SPDX-License-Identifier: Apache-2.0

package node_test

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"sync"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

func (c *services) verify(name string, repair bool) cache.RegionVerdict {
	c.T.Helper()
	v, err := c.nodes[name].Verify(c.T.Context(), "Rep", repair)
	if err != nil || len(v.Regions) != 1 {
		c.T.Fatalf("Verify = %+v, %v, want one region", v, err)
	}
	if v.Verdict != v.Regions[0].Verdict {
		c.T.Errorf("overall verdict = %s, want the only region's verdict %s", v.Verdict, v.Regions[0].Verdict)
	}
	return v.Regions[0]
}

// plant changes one replica without writing to the replication log.
func (c *services) plant(name string, op cache.Op, key, value string, s cache.Stamp) {
	c.T.Helper()
	_, err := c.nodes[name].Do(c.T.Context(), cache.Command{Op: op, Origin: cache.FromSync, Region: "Rep", Key: key, Value: cache.Value{Bytes: value}, Stamp: s})
	if err != nil {
		c.T.Fatal(err)
	}
}

func three(c *services, more ...string) {
	c.T.Helper()
	for i := 1; i <= 3; i++ {
		c.own(i, more...)
		time.Sleep(310 * time.Millisecond) // stagger the nodes' tombstone purges
	}
	c.within(time.Second, 3)
	for i := range 100 {
		c.put("1", "Rep", fmt.Sprint("k", i), "v")
	}
	time.Sleep(time.Second)
}

// Verify reports Equal for equal replicas, and Unknown for regions that are not replicated.
func TestVerifyEqual(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c)
		for name := range c.nodes {
			v := c.verify(name, false)
			if v.Verdict != cache.Equal || len(v.Members) != 3 || v.Members[0].Digest != v.Members[2].Digest || v.Members[1].Elements != 100 || len(v.Why) != 0 {
				t.Errorf("Verify = %+v, want 3 equal replicas with 100 elements", v)
			}
		}
		v, err := c.nodes["1"].Verify(c.T.Context(), "", false)
		if err != nil || v.Verdict != cache.Equal || len(v.Regions) != 1 {
			t.Errorf("Verify of all regions = %+v, %v, want Equal for one region", v, err)
		}
		for _, name := range []string{"Inv", "Loc"} {
			if v, err := c.nodes["1"].Verify(c.T.Context(), name, false); err != nil || v.Verdict != cache.Unknown || len(v.Regions[0].Why) == 0 {
				t.Errorf("Verify = %+v, %v, want Unknown with a reason", v, err)
			}
		}
		if _, err := c.nodes["1"].Verify(c.T.Context(), "Nothing", false); !errors.Is(err, cache.ErrNoRegion) {
			t.Errorf("error = %v, want ErrNoRegion", err)
		}
	})
}

// storm writes on all nodes until the returned function is called.
func storm(c *services, pause time.Duration) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var all sync.WaitGroup
	for name, n := range c.nodes {
		r := rand.New(rand.NewPCG(7, uint64(len(name))+uint64(name[0])))
		all.Go(func() {
			for ctx.Err() == nil {
				cmd := cache.Command{Op: cache.Put, Region: "Rep", Key: fmt.Sprintf("p%d:%d", r.IntN(3), r.IntN(40)), Value: cache.Value{Bytes: "x"}}
				switch r.IntN(20) {
				case 0:
					cmd.Op, cmd.Key = cache.RemovePrefix, fmt.Sprintf("p%d:", r.IntN(3))
				case 1, 2, 3, 4, 5, 6, 7:
					cmd.Op = cache.Remove
				case 8:
					if r.IntN(20) == 0 {
						cmd.Op = cache.RemoveAll
					}
				}
				if _, err := n.Do(context.Background(), cmd); err != nil {
					c.T.Error(err)
				}
				time.Sleep(time.Duration(r.Int64N(int64(pause))))
			}
		})
	}
	var once sync.Once
	stop = func() { once.Do(func() { cancel(); all.Wait() }) }
	c.T.Cleanup(stop)
	return stop
}

// Concurrent writes, removals and tombstone purges never make Verify report a difference.
//
//ci:race
func TestVerifyWhileWriting(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c)
		c.Net.SetDelay(hostAddr(2), hostAddr(3), 400*time.Millisecond)
		stop := storm(c, 8*time.Millisecond)
		unlike := 0
		for i := range lab.Count(6, 40) {
			v := c.verify(fmt.Sprint(1+i%3), false)
			if v.Verdict != cache.Equal {
				stop()
				t.Fatalf("Verify %d = %+v, want Equal", i, v)
			}
			if v.Members[0].Digest != v.Members[1].Digest {
				unlike++
			}
			time.Sleep(137 * time.Millisecond)
		}
		stop()
		if unlike == 0 {
			t.Error("no comparison saw different digests: nothing was tested")
		}
	})
}

// Verify finds diverged keys from every node, idle or under load, lists the members that lack them,
// and repairs them.
func TestVerifyDifferent(t *testing.T) {
	for _, load := range []bool{false, true} {
		inBubble(t, func(c *services) {
			three(c)
			stop := func() {}
			if load {
				stop = storm(c, 5*time.Millisecond)
			}
			now := time.Now().UnixMilli()
			c.plant("2", cache.Put, "extra", "v", cache.StampAt(now, 77))
			c.plant("3", cache.Remove, "gone", "", cache.StampAt(now+1, 77))
			for name := range c.nodes {
				v := c.verify(name, false)
				if v.Verdict != cache.Different || v.Total != 2 || v.More {
					stop()
					t.Fatalf("Verify on %s = %+v, want 2 differences", name, v)
				}
				d := v.Differences[0]
				if d.Key != "extra" || len(d.Held) != 3 || len(d.Lacked) != 2 || strings.Contains(strings.Join(d.Lacked, " "), "h2/") {
					t.Errorf("difference on %s = %+v, want the key extra, held only by h2", name, d)
				}
				for _, h := range d.Held {
					if want := cache.KnownAbsent; h.Member != "h2/s2.LTCP" && h.State != want || h.Member == "h2/s2.LTCP" && h.Stamp.Node != 77 {
						t.Errorf("key state reported by %s = %+v, want the injected version only on h2", name, h)
					}
				}
				if d := v.Differences[1]; d.Key != "gone" || len(d.Lacked) != 2 {
					t.Errorf("difference on %s = %+v, want the key gone, lacked by 2 members", name, d)
				}
			}
			if v := c.verify("1", true); v.Verdict != cache.Equal || !v.Repaired {
				t.Errorf("repair = %+v, want Equal and Repaired", v)
			}
			stop()
			time.Sleep(time.Second)
			for name := range c.nodes {
				if !load { // the load may have cleared the region
					c.expect(name, "Rep", "extra", "v")
				}
			}
		})
	}
}

// Verify reports an unreachable member and does not return Equal without it. Differences between the
// other members are still found.
func TestVerifyCutOff(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c)
		c.Net.Partition(hostAddr(1), hostAddr(3))
		c.Net.Partition(hostAddr(2), hostAddr(3))
		unsure := func(when string) {
			t.Helper()
			v := c.verify("1", false)
			if v.Verdict != cache.Unknown || len(v.Why) != 1 || len(v.Members) != 3 || !strings.Contains(v.Why[0], "h3/s3") {
				t.Errorf("%s: %+v, want Unknown because of h3", when, v)
			}
		}
		unsure("the link still seems to be up")
		time.Sleep(10 * time.Second)
		unsure("it is down")
		time.Sleep(10 * time.Minute)
		unsure("discovery has forgotten it")
		c.plant("2", cache.Put, "extra", "v", cache.StampAt(time.Now().UnixMilli(), 77))
		if v := c.verify("1", false); v.Verdict != cache.Different || len(v.Why) != 1 || len(v.Differences[0].Held) != 2 {
			t.Errorf("Verify = %+v, want a difference between the 2 reachable members", v)
		}
		c.heal3()
		if v := c.verify("1", true); v.Verdict != cache.Equal || len(v.Members) != 3 {
			t.Errorf("repair = %+v, want 3 equal members", v)
		}
		c.stop("3")
		time.Sleep(5 * time.Second)
		if v := c.verify("1", false); v.Verdict != cache.Equal || len(v.Members) != 2 {
			t.Errorf("Verify after a clean shutdown = %+v, want 2 equal members", v)
		}
	})
}

func (c *services) heal3() {
	c.T.Helper()
	c.Net.HealAll()
	c.within(10*time.Second, 3)
	time.Sleep(2 * time.Second)
}

// If thousands of keys differ, Verify lists only MaxDifferences of them, but repairs all.
func TestVerifyMany(t *testing.T) {
	lab.Slow(t)
	inBubble(t, func(c *services) {
		three(c)
		now := time.Now().UnixMilli()
		for i := range 6000 {
			c.plant("2", cache.Put, fmt.Sprint("extra", i), "v", cache.StampAt(now, 77))
		}
		v := c.verify("1", false)
		if v.Verdict != cache.Different || len(v.Differences) != cache.MaxDifferences || v.Total < 4000 || !v.More {
			t.Errorf("Verify = %s, %d listed of %d, %v, want a truncated list of at least 4000 differences", v.Verdict, len(v.Differences), v.Total, v.Why)
		}
		if v := c.verify("3", true); v.Verdict != cache.Equal || !v.Repaired {
			t.Errorf("repair = %s, %d differences, %v, want Equal and Repaired", v.Verdict, v.Total, v.Why)
		}
	})
}

// Explain suggests eviction as the reason for a missing key only after the region has evicted something.
func TestExplainEviction(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c, "jcs.region.Loc.cacheattributes.MaxObjects=2", "jcs.region.Loc.cacheattributes.MemoryCacheName=org.apache.jcs.engine.memory.lru.LRUMemoryCache")
		for i, key := range []string{"a", "b", "c"} {
			c.put("1", "Loc", key, "v")
			x, err := c.nodes["1"].Explain(c.T.Context(), "Loc", "absent")
			if full := strings.Contains(strings.Join(x.Why, "; "), "(MaxObjects=2)"); err != nil || full != (i == 2) {
				t.Errorf("after %d puts: %q, %v", i+1, x.Why, err)
			}
		}
	})
}

// Explain reports the state of a key on every member, and the reason for that state.
func TestExplain(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c, "jcs.region.Rep.elementattributes=org.apache.jcs.engine.ElementAttributes", "jcs.region.Rep.elementattributes.MaxLifeSeconds=600", "jcs.region.Rep.elementattributes.IsEternal=false")
		explain := func(name, region, key, want string) cache.Explanation {
			t.Helper()
			x, err := c.nodes[name].Explain(c.T.Context(), region, key)
			if err != nil || len(x.Held) != 3 || !strings.Contains(strings.Join(x.Why, "; "), want) {
				t.Errorf("%s of %s: %v, %v; want %q in %q", key, region, err, x.Held, want, x.Why)
			}
			return x
		}
		x := explain("2", "Rep", "k1", "3 of 3 hosts have it")
		for _, h := range x.Held {
			if h.State != cache.KnownLive || h.Writer != "h1/s1" || h.Bytes != 1 || h.Left <= 0 || h.Left > 10*time.Minute || h.MaxLife != 10*time.Minute {
				t.Errorf("key state = %+v, want 1 byte written by h1/s1 with a TTL of 10m", h)
			}
		}
		c.local("2", "Rep", "k1", "mine")
		if x := explain("2", "Rep", "k1", "a local-only value"); x.Held[0].Hidden.IsZero() || x.Held[0].Stamp != x.Held[1].Stamp {
			t.Errorf("key states = %+v, want a local value that hides the shared version", x.Held)
		}
		c.remove("2", "Rep", "k2")
		time.Sleep(10 * time.Millisecond)
		explain("3", "Rep", "k2", "tombstone kept until all hosts have it")
		c.put("1", "Rep", "p:x", "v")
		c.removePrefix("1", "Rep", "p:")
		time.Sleep(10 * time.Millisecond)
		explain("3", "Rep", "p:y", "(removal of prefix p:)")
		explain("3", "Rep", "never", "no host that answered has the key")
		now := time.Now().UnixMilli()
		c.plant("2", cache.Put, "k3", "old", cache.StampAt(now-60_000, 9))
		explain("1", "Rep", "k3", "a newer version is stored here")
		c.plant("2", cache.Put, "k4", "far", cache.StampAt(now+120_000, 9))
		explain("1", "Rep", "k4", "its clock is ahead by more")
		c.put("1", "Inv", "k", "v")
		time.Sleep(10 * time.Millisecond)
		explain("1", "Inv", "k", "each node caches its own copy")
		c.Net.Partition(hostAddr(1), hostAddr(2))
		explain("1", "Rep", "k1", "h2/s2.LTCP could not be asked")
		c.Net.HealAll()
		if _, err := c.nodes["1"].Explain(c.T.Context(), "Nothing", "k"); !errors.Is(err, cache.ErrNoRegion) {
			t.Errorf("error = %v, want ErrNoRegion", err)
		}
		if x, err := c.nodes["1"].Explain(c.T.Context(), "Loc", "k"); err != nil || len(x.Held) != 1 {
			t.Errorf("Explain in a local region = %+v, %v, want 1 member", x, err)
		}
	})
}

// Verify reports Equal when a read has turned an expired element into a tombstone on only one node.
func TestVerifyAfterExpiry(t *testing.T) {
	inBubble(t, func(c *services) {
		three(c)
		short := cache.DefaultAttributes
		short.Eternal, short.MaxLife = false, 100*time.Millisecond
		c.put("1", "Rep", "limit", "1")
		if _, err := c.nodes["1"].Do(t.Context(), cache.Command{Op: cache.Expire, Region: "Rep", Key: "limit", Attr: &short}); err != nil {
			t.Fatal(err)
		}
		time.Sleep(150 * time.Millisecond)
		c.expect("2", "Rep", "limit", "")
		if v := c.verify("1", false); v.Verdict != cache.Equal {
			t.Errorf("Verify = %+v, want Equal", v)
		}
	})
}
