// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"lateral/internal/base/cache"
	"runtime"
	"slices"
	"testing"
	"time"
)

func (t *Table) slots() (n int) {
	for i := range t.shards {
		n += int(t.shards[i].used)
	}
	return n
}

func (s *shard) compactLocked() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.compact(allSteps)
}

func TestLargeElementsTakeThePlaceOfSlots(t *testing.T) {
	const limit = 4 << 20
	var g *fixture
	b := NewBudget(func() int64 { return g.now })
	g = open(t, Config{Policy: ByFrequency, MaxObjects: -1, Budget: b})
	b.SetLimit(limit)
	g.putMany("job", 100, 4, nil)
	g.putMany("small", 50_000, 4, forAnHour)
	for round := range 4 {
		g.pass(time.Second)
		g.putMany(fmt.Sprint("large", round, ":"), 300, 8000, forAnHour)
		b.Reconcile()
	}
	g.Check()
	if jobs, slots := g.holds("job"), g.slots(); jobs != 100 || slots > g.Len()+MaxShards*minSparse {
		t.Errorf("%d jobs, %d slots for %d elements; want 100 jobs and few spare slots", jobs, slots, g.Len())
	}
}

func TestCompactionKeepsElementsAndOrder(t *testing.T) {
	for name, policy := range map[string]Policy{"stamp": ByStamp, "tinylfu": ByFrequency, "lru": ByAccess, "fifo": ByArrival} {
		t.Run(name, func(t *testing.T) {
			g := open(t, Config{MaxObjects: 2000, Policy: policy})
			g.putMany("k", 2100, 1, nil) // the evictions build the heaps
			for i := 0; i < 2100; i += 2 {
				key := fmt.Sprint("k", i)
				g.Drop(key, g.Hash(key))
			}
			g.remove("k2001")
			s := &g.shards[0]
			describe := func() (all []string) {
				g.Each(func(rec Record) bool {
					all = append(all, fmt.Sprint(rec.Key, rec.State, g.holdsKey(rec.Key)))
					return true
				})
				slices.Sort(all)
				for _, slot := range s.live.slots {
					all = append(all, s.at(slot).Key())
				}
				for _, x := range slices.Concat(s.purgeQueue.blocks...) {
					if e, _ := s.findTombstone(x); e != nil {
						all = append(all, e.Key())
					}
				}
				return all
			}
			before := fmt.Sprint(describe())
			s.compactLocked()
			if after := fmt.Sprint(describe()); after != before || int(s.used) != s.count() {
				t.Errorf("after compaction: %d slots for %d entries, contents unchanged: %v; want no spare slots and true", s.used, s.count(), after == before)
			}
			g.putMany("more", 3000, 1, nil)
			if g.Len() != 2000 {
				t.Errorf("Len = %d, want 2000", g.Len())
			}
		})
	}
}

func (t *Table) holdsKey(key string) bool {
	_, found := t.Peek(key, t.Hash(key))
	return found
}

func TestNoCompactionDuringAPass(t *testing.T) {
	g := open(t, Config{Policy: ByFrequency, MaxObjects: 2000})
	g.putMany("k", 1000, 1, nil)
	g.remove("k0")
	seen := 0
	g.Each(func(Record) bool {
		g.shards[0].compact(1) // simulate a compaction while Each has released the lock
		seen++
		return true
	})
	if seen != 999 {
		t.Errorf("%d of 999 elements were seen", seen)
	}
}

func TestCompactionNeedsNoMemory(t *testing.T) {
	g := newTable(ByStamp, 1, -1, nil)
	const keys = 40_000
	for i := range keys {
		key := fmt.Sprint("k", i)
		g.storeLocked(Record{Element: cache.Element{Key: key, Attr: forAnHour, Stamp: cache.StampAt(base, 1)}}, g.Hash(key), base)
	}
	for i := 0; i < keys; i += 4 {
		key := fmt.Sprint("k", i)
		g.Drop(key, g.Hash(key))
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	g.shards[0].compactLocked()
	runtime.ReadMemStats(&after)
	if bytes := after.TotalAlloc - before.TotalAlloc; bytes > keys || g.slots() != g.Len() {
		t.Errorf("compaction allocated %d bytes and left %d slots for %d elements, want at most %d bytes and no spare slots", bytes, g.slots(), g.Len(), keys)
	}
}
