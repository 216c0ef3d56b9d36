// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

func TestBudgetTakesExpiredElementsFirst(t *testing.T) {
	var g *fixture
	b := NewBudget(func() int64 { return g.now })
	g = open(t, Config{Policy: ByFrequency, MaxObjects: -1, Budget: b})
	g.putMany("old", 500, 1000, forAnHour)
	g.pass(time.Second)
	g.putMany("brief", 500, 1000, &cache.Attributes{MaxLife: time.Second})
	g.pass(time.Minute)
	data, _ := g.Memory()
	b.SetLimit(data * 9 / 10)
	if evicted, _ := b.Evictions(); g.holds("old") != 500 || evicted != 0 || g.Len() > 900 {
		t.Errorf("%d evictions, %d unexpired and %d total elements left; want 0, 500 and at most 900", evicted, g.holds("old"), g.Len())
	}
}

func TestManySmallElementsDoNotFillTheSample(t *testing.T) {
	now := int64(base)
	b := NewBudget(func() int64 { return now })
	pages := open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: b})
	small := open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: b})
	pages.putMany("page", 200, 20_000, forAnHour)
	small.pass(time.Minute)
	now = small.now
	small.putMany("k", 10_000, 20, forAnHour)
	b.SetLimit(4 << 20)
	if small.Len() != 10_000 || pages.Len() > 170 {
		t.Errorf("%d small and %d older large elements are left, want 10000 and at most 170", small.Len(), pages.Len())
	}
}

func TestBudgetEvictsOnlyWhatMayBeLost(t *testing.T) {
	for hasCopies, want := range map[bool]int{false: 100, true: 0} {
		b := NewBudget(func() int64 { return base })
		g := open(t, Config{MaxObjects: -1, Budget: b, HasCopies: hasCopies})
		g.putMany("job", 100, 1000, nil)
		g.putMany("page", 100, 1000, forAnHour)
		b.SetLimit(1000)
		if g.holds("job") != want || g.holds("page") != 0 || b.Admit() != hasCopies {
			t.Errorf("HasCopies=%v: %d jobs and %d pages are left; want %d and 0, and writes admitted only with HasCopies", hasCopies, g.holds("job"), g.holds("page"), want)
		}
	}
}

func TestEvictOlderWaitsForThaw(t *testing.T) {
	spared := 0
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{MaxObjects: -1, Budget: b, Hooks: Hooks{Spared: func() { spared++ }}})
	g.putMany("old", 1, 1, forAnHour)
	between := g.clock.Next(g.now)
	g.putMany("new", 1, 1, forAnHour)
	b.Freeze()
	g.EvictOlder(g.now, "old0", between, g.now)
	g.EvictOlder(g.now, "new0", between, g.now)
	frozen := g.Len()
	b.Thaw()
	if frozen != 2 || g.holds("old") != 0 || g.holds("new") != 1 || spared != 1 {
		t.Errorf("%d elements while frozen, %d after Thaw, %d spared; want 2, only the new one, and 1", frozen, g.Len(), spared)
	}
}

// replicaOrder is the Order of a replica, which leaves eviction to the primary.
type replicaOrder struct{}

func (replicaOrder) Role() Role  { return Replica }
func (replicaOrder) Enter() bool { return false }
func (replicaOrder) Leave()      {}

func TestReplicaIsStuckOnlyIfThePrimaryCannotEvict(t *testing.T) {
	for _, x := range []struct {
		attr *cache.Attributes
		want Pressure
	}{{forAnHour, Full}, {&cache.Attributes{Eternal: true}, Overfull}} {
		b := NewBudget(func() int64 { return base })
		g := open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: b, Order: replicaOrder{}})
		b.SetLimit(1 << 20)
		g.putMany("small", 90, 10_000, x.attr)
		g.putMany("large", 1, 500_000, x.attr)
		b.Reconcile()
		if got := b.Pressure(); got != x.want {
			t.Errorf("%+v: the pressure is %d at %d bytes, want %d", x.attr, got, b.Used(), x.want)
		}
	}
}

// switchableOrder is the Order of a primary that may not evict while it hands over its role.
type switchableOrder struct{ role Role }

func (o *switchableOrder) Role() Role  { return o.role }
func (o *switchableOrder) Enter() bool { return o.role == Primary }
func (*switchableOrder) Leave()        {}

// A transaction cannot evict, so its admission depends on the last search for an eviction victim. A
// search during a failover finds no victim, which must not make later transactions fail.
func TestPausedEvictionRefusesNoLaterTransaction(t *testing.T) {
	for _, x := range []struct {
		attr *cache.Attributes
		want bool
	}{{forAnHour, true}, {&cache.Attributes{Eternal: true}, false}} {
		order := &switchableOrder{Replica}
		b := NewBudget(func() int64 { return base })
		g := open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: b, Order: order})
		g.putMany("page", 100, 10_000, x.attr)
		b.SetReplicaCapacity(900_000)
		b.Reconcile()
		order.role = Primary
		b.Freeze()
		if got := b.Admit() && b.AdmitForReplica(); got != x.want {
			t.Errorf("%+v: admitted = %v, want %v", x.attr, got, x.want)
		}
		b.Thaw()
	}
}

// A full cache evicts in small batches however large its limit is, because clients wait for each batch.
func TestFullCacheEvictsFewKeysPerWrite(t *testing.T) {
	const limit, keys, allowed = 64 << 30, 20_000, 80
	b := NewBudget(func() int64 { return base })
	b.SetLimit(limit)
	g := open(t, Config{MaxObjects: -1, Budget: b})
	g.putMany("old", keys, 100, forAnHour)
	b.Reconcile()
	b.Add(limit - b.Used())
	var batches uint64
	for i := range keys {
		before := b.evictions.Load()
		if !b.Admit() {
			t.Fatalf("write %d was refused", i)
		}
		g.putMany(fmt.Sprint("new", i, ":"), 1, 100, forAnHour)
		if b.evictions.Load() > before {
			batches++
		}
	}
	if mean := b.evictions.Load() / max(batches, 1); mean == 0 || mean > allowed {
		t.Errorf("a batch has %d victims on average, want 1 to %d", mean, allowed)
	}
}

// Only large values evict early, a little at a time, and a table without victims still admits writes.
func TestLargeValuesEvictEarly(t *testing.T) {
	const limit, early, large = 8 << 20, 800 << 10, 40_000
	for _, attr := range []*cache.Attributes{forAnHour, nil} {
		b := NewBudget(func() int64 { return base })
		g := open(t, Config{MaxObjects: -1, Budget: b})
		b.SetLimit(limit)
		b.EvictEarly(early)
		g.putMany("small", 7300, 1000, attr)
		full := b.Used()
		if !b.Admit() || g.Len() != 7300 || full < limit-early {
			t.Fatalf("%d small values take %d bytes, want all 7300 close to the limit", g.Len(), full)
		}
		for i := range 8 {
			before := b.Used()
			g.putMany(fmt.Sprint("large", i), 1, large, attr)
			if admitted := b.Admit(); !admitted || before-b.Used() > 16*large {
				t.Fatalf("after a large value, admitted = %v, and usage went from %d to %d bytes", admitted, before, b.Used())
			}
		}
		if hasShrunk := b.Used() < limit-early+large; hasShrunk != (attr != nil) {
			t.Errorf("evictable = %v: usage went from %d to %d bytes", attr != nil, full, b.Used())
		}
	}
}

func TestEarlyEvictionSparesASmallCache(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{MaxObjects: -1, Budget: b})
	b.SetLimit(8 << 20)
	b.EvictEarly(4 << 20)
	g.putMany("session", 6500, 1000, nil)
	g.putMany("page", 10, 100_000, forAnHour)
	if !b.Admit() || g.holds("page") != 10 {
		t.Errorf("%d of 10 pages are left, although all fit", g.holds("page"))
	}
}
