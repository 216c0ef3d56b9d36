// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// voided returns the keys that were marked outdated on the disk since the last call.
func (g *rig) voided() string {
	g.disk.mu.Lock()
	defer g.disk.mu.Unlock()
	out := ""
	for _, e := range g.disk.void {
		out += e.Key + " "
	}
	g.disk.void = nil
	return out
}

func swap(objects int) Settings {
	return Settings{MaxObjects: objects, Policy: "lru"}
}

// A put that is not written to disk marks the key's disk version as outdated. Loading a key from
// disk does not.
func TestDiskIsSuperseded(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		g := open(t, m, swap(-1))
		g.put("k", "1")
		if got := g.voided(); got != "k " {
			t.Errorf("%s: outdated on disk: %q, want k", m, got)
		}
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromLateral, Key: "k", Value: text("2"), Stamp: at(5000, 2)})
		if got := g.voided(); got != "k " {
			t.Errorf("%s: outdated on disk after a peer's put: %q, want k", m, got)
		}
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromDisk, Key: "d", Value: text("2"), Stamp: at(-5000, 2)})
		if got := g.voided(); got != "" {
			t.Errorf("%s: outdated after a load from disk: %q, want nothing", m, got)
		}
	}
}

// In a replicated region, local-only values are not written to disk, from where they could reach
// peers. Local-only removals leave no tombstone on disk either.
func TestLocalOnlyValuesStayOffDisk(t *testing.T) {
	g := open(t, Replicate, swap(-1))
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k", Value: text("1")})
	g.do(cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: "k"})
	g.do(cache.Command{Op: cache.RemoveAll, Origin: cache.LocalOnly})
	for _, c := range g.disk.changes {
		if c.Op == cache.Put || c.Element.State != cache.Forgotten {
			t.Errorf("the disk received %s %s with state %d, want only removals with state Forgotten", c.Op, c.Element.Key, c.Element.State)
		}
	}
	if len(g.disk.changes) != 2 || g.voided() != "k " {
		t.Errorf("the disk received %v, want 2 removals and k marked outdated", g.disk.changes)
	}
	g.disk.take()
	g = open(t, Replicate, swap(1))
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "own", Value: text("1")})
	g.put("k", "2") // evicts the local-only value
	g.put("k2", "2")
	if got := g.disk.take(); got != "put k=2" {
		t.Errorf("spooled: %s, want only put k=2", got)
	}
}

// A removal must reach the disk even if it is too old to need a tombstone, because the disk may
// hold a key that memory lacks.
func TestLateRemovalReachesDisk(t *testing.T) {
	stable := uint64(0)
	s := swap(-1)
	s.Stable = func() uint64 { return stable }
	g := open(t, Replicate, s)
	stable = at(1000, 0).Time
	g.do(cache.Command{Op: cache.Remove, Origin: cache.FromLateral, Key: "k", Stamp: at(500, 2)})
	g.do(cache.Command{Op: cache.RemoveGroup, Origin: cache.FromLateral, Key: "g", Stamp: at(600, 2)})
	if got := g.disk.take(); got != "remove k, remove-group g" {
		t.Errorf("the disk received %q, want both removals", got)
	}
	if g.Merge().Forgot() != at(600, 2).Time {
		t.Errorf("Forgot = %d, want the time of the group removal", g.Merge().Forgot())
	}
}

// Forgot returns the time of the newest tombstone or range tombstone that has been purged or
// evicted. It never decreases.
func TestForgot(t *testing.T) {
	stable := uint64(0)
	s := swap(2)
	s.Stable = func() uint64 { return stable }
	g := open(t, Replicate, s)
	g.reopen(0, 1)
	g.put("k", "v")
	if g.Merge().Forgot() != 0 {
		t.Errorf("Forgot before any removal = %d, want 0", g.Merge().Forgot())
	}
	first := g.remove("k").Stamp
	if g.Merge().Forgot() > first.Time {
		t.Errorf("Forgot = %d, want at most %d", g.Merge().Forgot(), first.Time)
	}
	stable = first.Time
	g.Merge().Settle()
	if g.Merge().Forgot() != first.Time {
		t.Errorf("Forgot after a purge = %d, want %d", g.Merge().Forgot(), first.Time)
	}
	g.now += 10
	pushed := g.remove("k2").Stamp
	g.now += 10
	g.remove("a") // the tombstone limit evicts the tombstone of k2
	if g.Merge().Forgot() != pushed.Time {
		t.Errorf("Forgot after a tombstone was evicted = %d, want %d", g.Merge().Forgot(), pushed.Time)
	}
	g.now += 10
	floor := g.do(cache.Command{Op: cache.RemoveGroup, Key: "g"}).Stamp
	stable = floor.Time + 1<<20
	g.Merge().Settle()
	if g.Merge().Forgot() < floor.Time {
		t.Errorf("Forgot after a floor was purged = %d, want %d at least", g.Merge().Forgot(), floor.Time)
	}
	g.Merge().Forget(1)
	if g.Merge().Forgot() < floor.Time {
		t.Error("Forget with an earlier time decreased Forgot")
	}
	if l := open(t, Local, swap(2)); l.Merge().Forgot() != 0 {
		t.Error("Forgot of a local region is not 0")
	}
}

// DropOlder drops replicated values written up to a given time, and updates the digest. It keeps
// tombstones and local-only values.
func TestDropOlder(t *testing.T) {
	g := open(t, Replicate, swap(-1))
	for i := range 5 {
		g.do(cache.Command{Op: cache.Merge, Origin: cache.FromDisk, Key: fmt.Sprint("k", i), Value: text("v"), Stamp: at(int64(i), 2)})
	}
	g.do(cache.Command{Op: cache.Merge, Origin: cache.FromDisk, Key: "gone", State: cache.Tombstone, Stamp: at(1, 2)})
	g.do(cache.Command{Op: cache.Put, Origin: cache.LocalOnly, Key: "k0", Value: text("own")})
	if n := g.DropOlder(at(2, 9).Time); n != 2 {
		t.Errorf("DropOlder = %d, want 2", n)
	}
	g.see("k0", "own") // the local-only value survives
	g.see("k1", "")
	g.see("k2", "")
	g.see("k3", "v")
	var want sum
	g.Merge().Each(func(e cache.Element) bool { want.Add(e.Key, e.Stamp); return true })
	if g.digest != want {
		t.Error("the digest does not match the remaining elements")
	}
	if e, _ := g.Lookup("gone"); e.State != cache.Tombstone {
		t.Error("DropOlder dropped a tombstone")
	}
}

// A value from disk is ignored if memory has a newer removal. A replicated region never caches it
// in memory, and other regions do unless the key was invalidated during the read.
func TestFromDisk(t *testing.T) {
	for _, m := range []Mode{Local, Invalidate, Replicate} {
		g := open(t, m, swap(-1))
		ticket := g.Ticket("k")
		fill := cache.Command{Origin: cache.FromDisk, Key: "k", Value: text("old"), Stamp: at(-1000, 2), Accessed: base}
		stored, err := g.Fill(g.now, fill, 0, ticket)
		if err != nil || stored != (m != Replicate) {
			t.Errorf("%s: stored %v, %v; want it stored except in replicate mode", m, stored, err)
		}
		g.remove("k")
		if m == Replicate {
			e := cache.Element{Key: "k", Attr: &cache.DefaultAttributes, Stamp: at(-1000, 2)}
			if g.isCurrent(&e) {
				t.Error("isCurrent accepts a version older than the key's removal")
			}
			g.do(cache.Command{Op: cache.Remove, Key: "p:"})
			e.Key = "p:1"
			if g.isCurrent(&e) {
				t.Error("isCurrent accepts a version older than the removal of its prefix")
			}
			e.Key = "other"
			if !g.isCurrent(&e) {
				t.Error("isCurrent rejects a key that was never removed")
			}
		}
		if stored, _ := g.Fill(g.now, fill, 0, ticket); stored {
			t.Errorf("%s: Fill stored a key that was removed after its ticket was taken", m)
		}
		g.see("k", "")
	}
}

// An evicted element is written to disk even if a newer key has already expired or been evicted
// before all peers received it.
func TestEvictedVersionIsSpooled(t *testing.T) {
	for name, c := range map[string]struct {
		meanwhile func(g *rig)
		want      string
	}{
		"a newer key has expired": {func(g *rig) {
			g.do(cache.Command{Op: cache.Put, Key: "lock", Value: text("1"), Attr: lasting(time.Second)})
			g.pass(2 * time.Second)
			g.see("lock", "")
		}, "remove lock, put k=v, put a=1"},
		"its lifetime is newer than an evicted key": {func(g *rig) {
			g.put("newer", "1")
			g.pass(time.Second)
			g.do(cache.Command{Op: cache.Expire, Key: "k", Attr: lasting(time.Hour)})
		}, "put newer=1, put k=v, put a=1"},
	} {
		g := open(t, Replicate, swap(2))
		g.put("k", "v")
		g.pass(time.Second)
		c.meanwhile(g)
		g.pass(time.Second)
		for _, key := range []string{"a", "b", "c"} {
			g.put(key, "1")
		}
		got, want := strings.Split(g.disk.take(), ", "), strings.Split(c.want, ", ")
		slices.Sort(got)
		slices.Sort(want)
		if !slices.Equal(got, want) {
			t.Errorf("%s: the disk received %q, want %q", name, got, want)
		}
	}
}

// An old version that arrives after its replacement has expired is not written to disk.
func TestLateVersionIsNotSpooled(t *testing.T) {
	g := open(t, Replicate, swap(1))
	g.do(cache.Command{Op: cache.Put, Key: "lock", Value: text("1"), Attr: lasting(time.Second)})
	g.pass(2 * time.Second)
	g.see("lock", "")
	g.put("k", "v")
	g.disk.take()
	for _, key := range []string{"lock", "other"} {
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromSync, Key: key, Value: text("older"), Stamp: at(-1, 2)})
	}
	if got := g.disk.take(); got != "put other=older" {
		t.Errorf("the disk received %q, want only put other=older", got)
	}
}

// A node marks its disks stale when it may have missed changes. From then on, eviction writes newly
// received elements to disk, but not the possibly outdated elements that it already held.
func TestJoinerSpoolsWhatItReceives(t *testing.T) {
	g := open(t, Replicate, swap(1))
	receive := func(key string, ms int64) {
		g.do(cache.Command{Op: cache.Put, Origin: cache.FromSync, Key: key, Value: text("v"), Stamp: at(ms, 2)})
	}
	receive("held", -500)
	if !g.MarkDisksStaleIfMissed(at(-100, 2).Time) {
		t.Fatal("MarkDisksStaleIfMissed = false, want true")
	}
	receive("received", -200)
	g.put("new", "v")
	if got := g.disk.take(); got != "put received=v" {
		t.Errorf("the disk received %q, want only put received=v", got)
	}
}
