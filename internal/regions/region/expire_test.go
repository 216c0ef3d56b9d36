// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
)

const second = time.Second

func (g *rig) putFor(key string, a cache.Attributes) (written uint64) {
	g.t.Helper()
	a.Lateral, a.Spool = true, true
	return g.do(cache.Command{Op: cache.Put, Key: key, Value: text("v"), Attr: &a}).Stamp.Time
}

func (g *rig) sees(key string, want bool) {
	g.t.Helper()
	if _, ok := g.Get(g.now, key); ok != want {
		g.t.Errorf("after %d ms: Get(%s) found = %v, want %v", g.now-base, key, ok, want)
	}
}

func TestMaxLife(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.putFor("k", cache.Attributes{MaxLife: second, MaxIdle: -1})
		g.putFor("eternal", cache.Attributes{Eternal: true, MaxLife: second, MaxIdle: second})
		g.putFor("unlimited", cache.Attributes{})
		g.pass(second) // a key expires only when more than its TTL has passed
		g.sees("k", true)
		g.now++
		g.sees("k", false)
		g.sees("k", false) // and now it is a plain miss
		g.sees("eternal", true)
		g.sees("unlimited", true)
		if st := g.Stats(); st.Expired != 1 || st.Misses != 1 || st.Evictions != 0 || st.Removes != 0 {
			t.Errorf("stats = %+v, want only 1 expiry and 1 miss", st)
		}
		// The TTL of a received element counts from its stamp.
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("v"), Attr: &cache.Attributes{MaxLife: second}, Stamp: at(g.now-base-600, 2)})
		g.pass(400 * time.Millisecond)
		g.sees("k", true)
		g.now++
		g.sees("k", false)
		if got := g.peers.take(); got != "" && g.Mode() == Local {
			t.Errorf("a local region sent %q to peers, want nothing", got)
		}
	})
}

func TestMaxIdle(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.putFor("k", cache.Attributes{MaxIdle: second})
		for range 3 { // each access resets the idle time
			g.pass(second)
			g.sees("k", true)
		}
		g.do(cache.Command{Op: cache.Keys}) // listing keys is not an access
		g.Lookup("k")
		g.now += 1001
		g.sees("k", false)
		// An access with an earlier timestamp does not move the last access time back.
		g.putFor("k", cache.Attributes{MaxIdle: second})
		g.pass(second)
		g.sees("k", true)
		if _, ok := g.Get(g.now-500, "k"); !ok {
			t.Error("Get with an earlier timestamp missed a live key")
		}
		g.pass(second)
		g.sees("k", true)
	})
}

// Receiving an element counts as an access, except in replicate mode, which keeps the sender's
// access time.
func TestIdleTimeArrives(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		g.pass(10 * second)
		idle := &cache.Attributes{MaxIdle: 5 * second}
		for key, accessed := range map[string]int64{"fresh": g.now - 1000, "stale": g.now - 6000, "future": g.now + 1e9, "none": 0} {
			g.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: key, Value: text("v"), Attr: idle, Stamp: at(1000, 2), Accessed: accessed})
		}
		replicates := g.Mode() == Replicate
		g.sees("stale", !replicates)
		g.sees("none", !replicates)
		g.sees("fresh", true)
		g.pass(5 * second)
		g.sees("future", true)
		g.pass(5*second + time.Millisecond)
		g.sees("future", false)
	})
}

// Expiry sends nothing to peers. It removes the key from disk, so that an older version there
// cannot reappear.
func TestExpiryRemovesFromDisk(t *testing.T) {
	inEach(t, func(t *testing.T, g *rig) {
		for _, how := range []func(){func() { g.sees("k", false) }, func() { g.Shrink(g.now) }} {
			g.putFor("k", cache.Attributes{MaxLife: second})
			g.wantSent(g.sent("k", "v"), "", "")
			g.now += 1001
			how()
			g.wantSent("", "remove k", "")
			g.mustAudit()
		}
		if st := g.Status(); st.Elements != 0 || st.Bytes != 0 || st.Stats.Shrunk != 1 {
			t.Errorf("status = %+v, want an empty region and 1 element shrunk", st)
		}
	})
}

func TestShrinkIdle(t *testing.T) {
	for _, c := range []struct {
		name string
		m    Mode
		s    Settings
		left string
	}{
		{"off", Local, Settings{}, "a b c d"},
		{"all", Local, Settings{UseShrinker: true, MaxPerShrink: -1}, "a"},
		{"two at most", Local, Settings{UseShrinker: true, MaxPerShrink: 2, Policy: "fifo"}, ""},
		{"none", Local, Settings{UseShrinker: true, MaxPerShrink: 0}, "a b c d"},
		{"unlimited idleness", Local, Settings{UseShrinker: true, MaxPerShrink: -1, MaxMemoryIdle: -1}, "a b c d"},
		{"invalidated", Invalidate, Settings{UseShrinker: true, MaxPerShrink: -1, Policy: "lru"}, "a"},
		{"replicated", Replicate, Settings{UseShrinker: true, MaxPerShrink: -1}, "a b c d"},
	} {
		t.Run(c.name, func(t *testing.T) {
			c.s.MaxObjects = -1
			if c.s.MaxMemoryIdle == 0 {
				c.s.MaxMemoryIdle = second
			}
			c.s.Attr = cache.DefaultAttributes // an eternal element may be idle, too
			g := open(t, c.m, c.s)
			for _, k := range []string{"a", "b", "c", "d"} {
				g.put(k, "v")
			}
			g.pass(second)
			if n := g.Shrink(g.now); n != 0 {
				t.Errorf("Shrink removed %d elements exactly at the idle limit, want 0", n)
			}
			g.sees("a", true)
			g.now++
			g.disk.take()
			n := g.Shrink(g.now)
			spooled := len(g.disk.changes)
			if c.left != "" {
				g.left(c.left)
			} else if n != 2 {
				t.Errorf("Shrink removed %d elements, want 2", n)
			}
			if spooled != n || g.Stats().Shrunk != uint64(n) {
				t.Errorf("Shrink removed %d and spooled %d, stats %+v; want equal counts", n, spooled, g.Stats())
			}
			g.mustAudit()
		})
	}
}

// Tombstones, including those of bulk removals, are kept for exactly Settings.Retention plus 2%.
func TestRetention(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1, Retention: 10 * second})
	g.put("k", "v")
	g.put("alive", "v")
	g.remove("k")
	g.do(cache.Command{Op: cache.RemoveAll})
	g.put("k", "v")
	g.remove("k")
	for _, c := range []cache.Command{{Op: cache.RemoveGroup, Key: "g"}, {Op: cache.Remove, Key: "p:"}, {Op: cache.RemoveTag, Key: "x"}} {
		g.do(c)
	}
	g.put("alive", "v")
	if st := g.Status(); st.Tombstones != 5 || st.Elements != 1 {
		t.Fatalf("status = %+v, want 5 tombstones and 1 element", st)
	}
	g.pass(10*second + 10*second/50)
	g.Shrink(g.now)
	if st := g.Status(); st.Tombstones != 5 || st.Elements != 1 {
		t.Errorf("status at the end of the retention = %+v, want 5 tombstones and 1 element", st)
	}
	g.now++
	g.Shrink(g.now)
	if st := g.Status(); st.Tombstones != 0 {
		t.Errorf("status after the retention = %+v, want no tombstones", st)
	}
	g.mustAudit()
}

// Elements older than the tombstone retention period are kept, and accepted from peers.
func TestElementsOutliveTheRetention(t *testing.T) {
	day := int64(24 * 3600 * 1000)
	for _, c := range []struct {
		attr cache.Attributes
		want int64 // days
	}{{cache.Attributes{Eternal: true}, 90}, {cache.Attributes{}, 90}, {cache.Attributes{MaxLife: second}, 1}, {cache.Attributes{MaxLife: 48 * 3600 * second}, 2}} {
		s := Settings{Attr: c.attr}
		if got := s.TierRetention().Milliseconds(); got != c.want*day {
			t.Errorf("%+v keeps tombstones for %d days, want %d", c.attr, got/day, c.want)
		}
	}
	g := open(t, Replicate, Settings{MaxObjects: -1, Peers: merge.Peers{Stable: func() uint64 { return at(45*day, 0).Time }}})
	g.put("own", "v")
	g.arrives("of 3", "v", at(1, 3))
	g.pass(time.Duration(91*day) * time.Millisecond)
	g.Shrink(g.now)
	g.see("own", "v")
	g.see("of 3", "v")
	g.arrives("late", "v", at(1, 3))
	g.see("late", "v")
	g.mustAudit()
}

// An expired element is not accepted again from a peer that still has it, and the digest does not
// change. It does still replace an older version of the key.
func TestExpiredDoesNotComeBack(t *testing.T) {
	for _, o := range []cache.Origin{cache.FromSync, cache.FromLateral} {
		g := open(t, Replicate, Settings{MaxObjects: 100})
		a := cache.Attributes{Lateral: true, MaxLife: second, MaxIdle: -1}
		peers := func(at cache.Stamp) cache.Command {
			return cache.Command{Op: cache.Put, Origin: o, Key: "k", Value: text("v"), Attr: &a, Stamp: at}
		}
		g.do(peers(at(0, 2)))
		g.sees("k", true)
		g.pass(2 * second)
		g.Shrink(g.now)
		empty := g.digest.Load()
		g.do(peers(at(0, 2)))
		if st := g.Status(); st.Elements+st.Tombstones != 0 || g.digest.Load() != empty || st.Stats.Stale != 1 {
			t.Errorf("status = %+v, want an empty region and 1 stale change", st)
		}
		g.do(cache.Command{Op: cache.Put, Origin: o, Key: "k", Value: text("older"), Stamp: at(-5, 2)}) // an older version without a TTL
		g.do(peers(at(0, 2)))
		g.sees("k", false)
	}
}
