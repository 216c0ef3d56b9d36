// SPDX-License-Identifier: Apache-2.0

package region

import (
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
)

// If an expired version had replaced a longer-lived one, it leaves a tombstone until every member
// has received it. Otherwise the older version could return from a peer.
func TestOutlivedLeavesTombstone(t *testing.T) {
	long, short := cache.Attributes{MaxLife: time.Hour}, cache.Attributes{MaxLife: 5 * second}
	for name, c := range map[string]struct {
		before     func(g *rig)
		seen       bool
		purgeQueue int
	}{
		"over nothing":            {func(*rig) {}, false, 0},
		"over one of its kind":    {func(g *rig) { g.putFor("k", short) }, false, 0},
		"over a longer life":      {func(g *rig) { g.putFor("k", long) }, false, 1},
		"over one that was over":  {func(g *rig) { g.putFor("k", long); g.putFor("k", short); g.pass(second) }, false, 1},
		"over a removal":          {func(g *rig) { g.putFor("k", short); g.remove("k") }, false, 1},
		"of which all have heard": {func(g *rig) { g.putFor("k", long) }, true, 0},
		"over what is not shared": {func(g *rig) { g.putLocal("k", "v") }, false, 0},
		"over what never ends":    {func(g *rig) { g.putFor("k", cache.Attributes{Eternal: true}) }, false, 1},
	} {
		for _, read := range []bool{false, true} {
			t.Run(name, func(t *testing.T) {
				stable := uint64(0)
				g := open(t, Replicate, Settings{MaxObjects: -1, Attr: cache.Attributes{MaxLife: 5 * second, Lateral: true}, Peers: merge.Peers{Stable: func() uint64 { return stable }}})
				c.before(g)
				g.pass(time.Millisecond)
				written := g.putFor("k", short)
				if c.seen {
					stable = cache.StampAt(g.now+1, 0).Time
				}
				g.pass(6 * second)
				if read {
					g.sees("k", false)
				} else {
					g.Shrink(g.now)
				}
				if st := g.Status(); st.Tombstones != c.purgeQueue || st.Elements != 0 {
					t.Errorf("%d tombstones, want %d; %d elements", st.Tombstones, c.purgeQueue, st.Elements)
				}
				g.mustAudit()
				stable = cache.StampAt(g.now, 0).Time
				if read {
					g.Merge().Settle()
				} else {
					g.Shrink(g.now)
				}
				if g.Status().Tombstones != 0 {
					t.Error("the tombstone remains after it has become stable")
				}
				if covers := c.purgeQueue > 0 || c.seen; (g.Merge().Forgot() >= written) != covers {
					t.Errorf("Forgot = %d, write at %d; want the write covered = %t", g.Merge().Forgot(), written, covers)
				}
				g.mustAudit()
			})
		}
	}
}

func TestElementThatArrivesExpired(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: -1})
	over := cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("new"), Stamp: at(-9000, 2),
		Attr: &cache.Attributes{MaxLife: 5 * second, Lateral: true, Spool: true}}
	g.do(over)
	g.wantSent("", "remove k", "") // the disk may hold an older version
	if st := g.Status(); st.Tombstones != 0 || g.Merge().ResyncDue() {
		t.Errorf("an expired arrival for an absent key left a tombstone or requested a sync: %+v", st)
	}
	g.arrives("k", "old", at(-10_000, 3))
	g.see("k", "old")
	g.wantSent("", "", "")
	g.do(over)
	g.see("k", "")
	g.wantSent("", "remove k", "")
	if st := g.Status(); st.Tombstones != 1 || !g.Merge().ResyncDue() {
		t.Errorf("status = %+v, want 1 tombstone and a sync due", st)
	}
	g.arrives("k", "old", at(-10_000, 3))
	g.see("k", "")
	over.Key, over.Attr = "idle", &cache.Attributes{MaxIdle: 5 * second, Lateral: true}
	g.arrives("idle", "old", at(-10_000, 3))
	if g.do(over); g.Merge().ResyncDue() { // an idle element may still be in use on another node
		t.Error("an element past its idle time was treated as a removal")
	}
	g.mustAudit()
}

// An element that arrives expired still blocks the older version that it replaced, which may arrive
// later from another peer.
func TestExpiredArrivalBlocksOlderVersion(t *testing.T) {
	for what, replaced := range map[string]cache.Stamp{"nothing": {}, "an older version": at(1, 2)} {
		g := open(t, Replicate, Settings{MaxObjects: -1})
		g.pass(time.Minute)
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("new"), Stamp: at(2, 3), Attr: lasting(time.Second), Replaced: replaced})
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("old"), Stamp: at(1, 2), Attr: lasting(time.Hour)})
		if _, ok := g.Get(g.now, "k"); ok != replaced.IsZero() {
			t.Errorf("the expired element replaced %s: older version found = %v, want %v", what, ok, replaced.IsZero())
		}
		g.mustAudit()
	}
}

// Unseen is the time of the newest version that was evicted, or expired in a region with a disk,
// before every member had received it. A node that may have missed such a version marks its disks
// stale.
func TestUnseen(t *testing.T) {
	stable := uint64(0)
	g := open(t, Replicate, Settings{MaxObjects: 2, Peers: merge.Peers{Stable: func() uint64 { return stable }}})
	first := g.put("a", "v").Stamp.Time
	stable = first
	g.put("b", "v")
	g.put("c", "v")
	if u := g.Merge().Unseen(); u != 0 {
		t.Errorf("Unseen = %d, want 0, because everything up to %d is stable", u, first)
	}
	g.put("d", "v")
	b := g.Merge().Unseen()
	if b <= first || g.Merge().Forgot() < b {
		t.Errorf("Unseen = %d, want more than %d and at most Forgot = %d", b, first, g.Merge().Forgot())
	}
	g.remove("c")
	g.remove("d")
	e := g.putFor("e", cache.Attributes{MaxLife: second})
	g.pass(2 * second)
	if g.Shrink(g.now); g.Merge().Unseen() != e {
		t.Errorf("Unseen = %d, want the expired version's time %d", g.Merge().Unseen(), e)
	}
	if g.MarkDisksStaleIfMissed(stable) || g.DisksMayBeIncomplete() {
		t.Error("the disks were marked stale for a stable time")
	}
	g.disk.take()
	g.put("f", "v")
	if !g.MarkDisksStaleIfMissed(g.Merge().Unseen()) || !g.DisksMayBeIncomplete() {
		t.Error("the disks were not marked stale for a time that is not stable")
	}
	g.pass(time.Millisecond)
	g.put("g", "v")
	g.put("h", "v")
	if told := g.disk.take(); told != "" {
		t.Errorf("elements from before the disks became stale were spooled: %s", told)
	}
	if g.put("i", "v"); g.disk.take() != "put g=v" {
		t.Error("an element written after the disks became stale was not spooled")
	}
}

// After a key's newest version is evicted, a peer sends an older removal and then a version between
// the two. That outdated version must not be stored.
func TestRemovalAfterEviction(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: 2})
	at := func(ms int64) cache.Stamp { return cache.StampAt(base+ms, 2) }
	put := func(key, value string, ms int64) {
		if _, err := g.Apply(g.now, cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: key, Value: cache.Value{Bytes: value}, Attr: &cache.DefaultAttributes, Stamp: at(ms)}); err != nil {
			t.Fatal(err)
		}
	}
	put("k", "newest", 50)
	put("a", "", 60)
	put("b", "", 70)
	if _, err := g.Apply(g.now, cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "k", Stamp: at(30)}); err != nil {
		t.Fatal(err)
	}
	if _, err := g.Apply(g.now, cache.Command{Op: cache.Remove, Key: "b"}); err != nil { // so that the region has space for the next put
		t.Fatal(err)
	}
	put("k", "older", 40)
	if e, ok := g.Peek(g.now, "k"); ok {
		t.Errorf("the outdated value %q was stored", e.Value.Bytes)
	}
}
