// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// Settle purges exactly the tombstones, including those of bulk removals, that every node has
// received.
func TestSettle(t *testing.T) {
	for _, shards := range []int{1, store.MaxShards} {
		stable := uint64(0)
		g := open(t, Replicate, Settings{MaxObjects: -1, Peers: merge.Peers{Stable: func() uint64 { return stable }}})
		g.reopen(shards, 0)
		for i := range 500 {
			key := fmt.Sprint("k", i)
			g.put(key, "v")
			g.remove(key)
			g.now++
			if i%3 == 0 {
				g.put(key, "again") // leaves a stale entry in the purge queue
			}
		}
		g.do(cache.Command{Op: cache.RemoveGroup, Key: "g"})
		g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
		g.now++
		last := g.do(cache.Command{Op: cache.Remove, Key: "p:"}).Stamp
		before := g.Status()
		if g.Merge().Settle() != 0 || before.Tombstones != 333+3 {
			t.Fatalf("status = %+v, want 336 tombstones and none purged", before)
		}
		stable = at(250, 0).Time // 166 of the 250 earlier keys are tombstones
		if n := g.Merge().Settle(); n != 166 {
			t.Errorf("Settle = %d, want 166", n)
		}
		g.mustAudit()
		stable = last.Time // a range tombstone is purged only in the millisecond after its stamp
		if n := g.Merge().Settle(); n != 333-166 || g.Status().Tombstones != 1 {
			t.Errorf("Settle = %d, status %+v; want 167 and 1 tombstone left", n, g.Status())
		}
		stable = at(last.UnixMilli()-base+1, 0).Time
		if g.Merge().Settle(); g.Status().Tombstones != 0 || g.Status().Elements != 167 {
			t.Errorf("status = %+v, want no tombstones and 167 elements", g.Status())
		}
		g.mustAudit()
		// A removal that matches no key leaves no tombstone if all nodes already have the changes
		// up to its time.
		g.do(cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "nothing", Stamp: cache.Stamp{Time: last.Time, Node: 9}})
		g.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: "new", Stamp: at(1, 2), State: cache.Tombstone})
		g.do(cache.Command{Op: cache.RemoveGroup, Origin: cache.FromLateral, Key: "g", Stamp: cache.Stamp{Time: last.Time, Node: 9}})
		if st := g.Status(); st.Tombstones != 0 || st.Elements != 167 || st.Stats.Stale != 3 {
			t.Errorf("status = %+v, want no tombstones, 167 elements and 3 stale changes", st)
		}
		g.arrives("new", "v", at(1, 2))
		g.see("new", "v")
		// A value fetched from a peer is not cached if tombstones newer than the value may already
		// have been purged, since one of them could have been for this key.
		c := cache.Command{Origin: cache.FromLateral, Key: "answered", Value: text("v"), Stamp: at(3, 2)}
		if ok, err := g.Fill(g.now, c, 0, g.Ticket(c.Key)); ok || err != nil {
			t.Errorf("Fill from before the stable time = %v, %v, want false, nil", ok, err)
		}
		c.Stamp.Time = stable + 1
		if ok, _ := g.Fill(g.now, c, 0, g.Ticket(c.Key)); !ok {
			t.Error("Fill from after the stable time was rejected")
		}
		g.mustAudit()
	}
}

// A removed key does not return from a reconnecting member after the tombstone limit has evicted
// its tombstone; that member is told to remove the key. Versions that this node never received are
// still accepted, and live keys are kept.
func TestForgottenRemovalHolds(t *testing.T) {
	for _, known := range []bool{false, true} {
		stable, had := uint64(0), at(100, 0)
		g := open(t, Replicate, Settings{MaxObjects: 3, Peers: merge.Peers{Stable: func() uint64 { return stable }, HasReceived: func(s cache.Stamp) bool { return s.Before(had) }}})
		g.reopen(0, 2)
		g.arrives("k", "v", at(1, 2))
		g.arrives("lives", "v", at(1, 3))
		g.now += 200
		g.remove("k")
		for i := range 5 {
			g.now++
			g.remove(fmt.Sprint("other", i))
		}
		if st := g.Status(); st.Tombstones != 2 || st.Elements != 1 {
			t.Fatalf("status = %+v, want 2 tombstones and 1 element", st)
		}
		if known {
			stable = at(g.now-base, 9).Time
		}
		rep := g.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: "k", Value: text("v"), Stamp: at(1, 2)})
		if known != rep.Gone.IsZero() || !known && rep.Gone.Compare(at(1, 2)) <= 0 {
			t.Errorf("removal is stable = %v: Gone = %v, want a newer stamp only if it is not stable", known, rep.Gone)
		}
		if !known {
			g.see("k", "")
		}
		g.Merge().RecordStable()
		stable = 0
		rep = g.do(cache.Command{Op: cache.Put, Origin: cache.FromSync, Key: "absent", Stamp: at(1, 2)})
		if known != rep.Gone.IsZero() {
			t.Errorf("all have the removal: %v; the verdict changes when the stable time is withdrawn", known)
		}
		g.arrives("new", "v", at(101, 2))
		g.see("new", "v")
		g.see("lives", "v")
		g.mustAudit()
	}
}

// Exceeding the limit on range tombstones neither drops live elements nor restores removed ones.
func TestForgottenFloors(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	g := open(t, Replicate, Settings{MaxObjects: -1})
	g.arrives("p0:1", "v", at(1, 2))
	g.put("lives", "v")
	const maxRangeTombstones = 1 << 16
	for i := range maxRangeTombstones + 1 {
		g.now++
		g.do(cache.Command{Op: cache.Remove, Key: fmt.Sprintf("p%d:", i)})
	}
	if n, _ := g.Merge().Counts(); n > maxRangeTombstones {
		t.Errorf("%d floors, want at most maxRangeTombstones", n)
	}
	g.see("lives", "v")
	g.arrives("p0:1", "v", at(1, 2))
	g.see("p0:1", "")
	g.mustAudit()
}

// A new member can send a removal so old that its tombstone would normally be purged at once. The
// removal still deletes older versions, and its tombstone is kept until all nodes have caught up to
// the time of its arrival.
func TestLateRemovals(t *testing.T) {
	stable := at(1000, 0).Time
	g := open(t, Replicate, Settings{MaxObjects: -1, Peers: merge.Peers{Stable: func() uint64 { return stable }}})
	g.now += 2000
	for _, key := range []string{"k", "g:1", "g:2", "newer"} {
		g.arrives(key, "v", at(10, 2))
	}
	g.arrives("newer", "v", at(30, 2))
	late := func(c cache.Command) { c.Origin, c.Stamp = cache.FromLateral, at(20, 3); g.do(c) }
	late(cache.Command{Op: cache.Remove, Key: "k"})
	late(cache.Command{Op: cache.Remove, Key: "newer"})
	late(cache.Command{Op: cache.Remove, Key: "g:"})
	for _, key := range []string{"k", "g:1", "g:2"} {
		g.see(key, "")
		g.arrives(key, "v", at(10, 2)) // from a peer that has not seen the removal yet
		g.see(key, "")
	}
	g.see("newer", "v")
	g.Merge().Settle()
	stable = at(1999, 0).Time
	if g.Merge().Settle(); g.Status().Tombstones == 0 {
		t.Error("the late tombstones were purged before their arrival time was stable")
	}
	g.arrives("k", "v", at(10, 2))
	g.arrives("g:1", "v", at(10, 2))
	g.see("k", "")
	g.see("g:1", "")
	stable = at(2001, 0).Time
	if g.Merge().Settle(); g.Status().Tombstones != 0 {
		t.Errorf("status = %+v, want no tombstones", g.Status())
	}
	g.mustAudit()
}

// HasSpaceAfterEviction returns true once when space frees up after an eviction, so that a sync can
// fetch the evicted elements from peers.
func TestHasSpaceAfterEviction(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: 2})
	for _, key := range []string{"a", "b"} {
		g.put(key, "v")
		g.now++
	}
	g.remove("x") // evicts nothing
	if g.Merge().HasSpaceAfterEviction() {
		t.Error("HasSpaceAfterEviction = true before any eviction")
	}
	g.put("c", "v")
	if g.Merge().HasSpaceAfterEviction() {
		t.Error("HasSpaceAfterEviction = true while the region is full")
	}
	g.remove("b")
	if !g.Merge().HasSpaceAfterEviction() {
		t.Error("HasSpaceAfterEviction = false after a removal freed space")
	}
	if g.Merge().HasSpaceAfterEviction() {
		t.Error("HasSpaceAfterEviction = true twice for one eviction")
	}
}
