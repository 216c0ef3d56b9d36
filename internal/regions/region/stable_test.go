// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"testing"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

// What every node has need not be remembered, and only that.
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
				g.put(key, "again") // an empty purgeRef
			}
		}
		g.do(cache.Command{Op: cache.RemoveGroup, Key: "g"})
		g.do(cache.Command{Op: cache.RemoveTag, Key: "x"})
		g.now++
		last := g.do(cache.Command{Op: cache.Remove, Key: "p:"}).Stamp
		before := g.Status()
		if g.Merge().Settle() != 0 || before.Tombstones != 333+3 {
			t.Fatalf("%+v", before)
		}
		stable = at(250, 0).Time // of the 250 before: 166 are dead
		if n := g.Merge().Settle(); n != 166 {
			t.Errorf("%d went", n)
		}
		g.mustAudit()
		stable = last.Time // floors go with the millisecond after theirs
		if n := g.Merge().Settle(); n != 333-166 || g.Status().Tombstones != 1 {
			t.Errorf("%d went, %+v", n, g.Status())
		}
		stable = at(last.UnixMilli()-base+1, 0).Time
		if g.Merge().Settle(); g.Status().Tombstones != 0 || g.Status().Elements != 167 {
			t.Errorf("%+v", g.Status())
		}
		g.mustAudit()
		// A removal that all have says nothing new where it removes nothing.
		g.do(cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "nothing", Stamp: cache.Stamp{Time: last.Time, Node: 9}})
		g.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: "new", Stamp: at(1, 2), State: cache.Tombstone})
		g.do(cache.Command{Op: cache.RemoveGroup, Origin: cache.FromLateral, Key: "g", Stamp: cache.Stamp{Time: last.Time, Node: 9}})
		if st := g.Status(); st.Tombstones != 0 || st.Elements != 167 || st.Stats.Stale != 3 {
			t.Errorf("%+v", st)
		}
		g.arrives("new", "v", at(1, 2))
		g.see("new", "v")
		// An answer to a get may have been overtaken by a removal that is forgotten.
		c := cache.Command{Origin: cache.FromLateral, Key: "answered", Value: text("v"), Stamp: at(3, 2)}
		if ok, err := g.Fill(g.now, c, 0, g.Ticket(c.Key)); ok || err != nil {
			t.Error("an answer from before is kept", err)
		}
		c.Stamp.Time = stable + 1
		if ok, _ := g.Fill(g.now, c, 0, g.Ticket(c.Key)); !ok {
			t.Error("a later one is not")
		}
		g.mustAudit()
	}
}

// Tombstones have a bound of their own. What one that it pushed out had removed
// does not come back from a member that was away: that is told to remove it.
// What this node never had is taken, however old, and nothing that it holds goes.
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
			t.Fatalf("%+v", st)
		}
		if known {
			stable = at(g.now-base, 9).Time
		}
		rep := g.do(cache.Command{Op: cache.Merge, Origin: cache.FromSync, Key: "k", Value: text("v"), Stamp: at(1, 2)})
		if known != rep.Gone.IsZero() || !known && rep.Gone.Compare(at(1, 2)) <= 0 {
			t.Errorf("all have the removal: %v; the peer is to remove it as of %v", known, rep.Gone)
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

// More removals of many than there is room for cost no element either.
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
		t.Errorf("%d floors", n)
	}
	g.see("lives", "v")
	g.arrives("p0:1", "v", at(1, 2))
	g.see("p0:1", "")
	g.mustAudit()
}

// A node that the others did not count when it removed something has met them:
// that counts where it removes what is older, and is remembered until all have
// what is known by then.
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
		g.arrives(key, "v", at(10, 2)) // of a peer that has not met it yet
		g.see(key, "")
	}
	g.see("newer", "v")
	g.Merge().Settle()
	stable = at(1999, 0).Time
	if g.Merge().Settle(); g.Status().Tombstones == 0 {
		t.Error("forgotten before all have met it")
	}
	g.arrives("k", "v", at(10, 2))
	g.arrives("g:1", "v", at(10, 2))
	g.see("k", "")
	g.see("g:1", "")
	stable = at(2001, 0).Time
	if g.Merge().Settle(); g.Status().Tombstones != 0 {
		t.Errorf("%+v", g.Status())
	}
	g.mustAudit()
}

// What was pushed out may be at a peer when there is room again: that is to be
// compared, once for each time.
func TestLacks(t *testing.T) {
	g := open(t, Replicate, Settings{MaxObjects: 2})
	for _, key := range []string{"a", "b"} {
		g.put(key, "v")
		g.now++
	}
	g.remove("x") // evicts nothing
	if g.Merge().HasSpaceAfterEviction() {
		t.Error("nothing was pushed out")
	}
	g.put("c", "v")
	if g.Merge().HasSpaceAfterEviction() {
		t.Error("there is no room")
	}
	g.remove("b")
	if !g.Merge().HasSpaceAfterEviction() {
		t.Error("a may be somewhere")
	}
	if g.Merge().HasSpaceAfterEviction() {
		t.Error("it was said already")
	}
}
