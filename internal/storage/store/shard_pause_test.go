// SPDX-License-Identifier: Apache-2.0

//go:build race || invariants

package store

import (
	"fmt"
	"math"
	"testing"
	"time"
)

// mostVisits runs work, and returns the largest number of slots that it visited under one acquisition
// of a shard's lock.
func (t *Table) mostVisits(work func()) (most int) {
	for i := range t.shards {
		t.shards[i].mu.visits = &visitCount{slots: map[uint32]bool{}}
	}
	work()
	for i := range t.shards {
		m := &t.shards[i].mu
		m.noteRelease()
		most, m.visits = max(most, m.visits.most), nil
	}
	return most
}

// No operation visits more than a fixed number of entries under one acquisition of a shard's lock.
// Each case gets a single shard with many more entries than that.
func TestLockIsHeldForFewEntries(t *testing.T) {
	// The worst case is a pass in which each of walkSlots removals copies 16 keys to a smaller index.
	const keys, allowed = 20_000, 18 * walkSlots
	fill := func(g *fixture) { g.putMany("k", keys, 40, forAnHour) }
	thin := func(g *fixture) {
		fill(g)
		for i := range keys {
			if i%4 != 0 {
				g.dropLocked(fmt.Sprint("k", i))
			}
		}
	}
	compacted := func(g *fixture) bool { return g.slots() == g.Len() }
	visited := 0
	visitedAll := func(*fixture) bool { return visited == keys }
	// A checking build verifies the whole shard after a sweep, and then forgets the visits since the
	// last release. So the sweep's own count is taken as it goes.
	clearAll := func(g *fixture) {
		g.Clear(func(*Record) {
			visited++
			counted := g.shards[0].mu.visits
			counted.most = max(counted.most, len(counted.slots))
		})
	}
	for name, c := range map[string]struct {
		policy  Policy
		prepare func(g *fixture)
		work    func(g *fixture)
		done    func(g *fixture) bool // reports whether the work has had its effect
	}{
		"growing": {work: fill, done: func(g *fixture) bool { return g.cells() > keys }},
		"shrinking": {prepare: fill, work: func(g *fixture) {
			for i := range keys {
				g.dropLocked(fmt.Sprint("k", i))
			}
		}, done: func(g *fixture) bool { return g.cells() <= smallIndex }},
		"compaction": {prepare: thin, work: func(g *fixture) {
			g.budget.limit.Store(g.budget.Used() * 3 / 2)
			g.budget.Reconcile()
		}, done: compacted},
		"Shrink": {prepare: thin, work: func(g *fixture) { g.Shrink(keys) },
			done: func(g *fixture) bool { return compacted(g) && g.cells() < keys }},
		"Defragment": {prepare: thin, work: func(g *fixture) { visited = int(g.budget.Defragment(true)) },
			done: func(*fixture) bool { return visited > 0 }},
		"Each": {prepare: fill, work: func(g *fixture) { visited = g.holds("k") }, done: visitedAll},
		"Keys": {prepare: fill, work: func(g *fixture) { visited = len(g.Keys(g.now, func(string) bool { return true })) }, done: visitedAll},
		"Scan": {prepare: fill, work: func(g *fixture) {
			all, _ := g.Scan(g.now, 0, math.MaxInt)
			visited = len(all)
		}, done: visitedAll},
		"Advance": {prepare: fill, work: func(g *fixture) { g.Advance(new(Frontier), func(*Entry) { visited++ }) }, done: visitedAll},
		"Since":   {prepare: fill, work: func(g *fixture) { g.Since(g.now, 0, math.MaxInt, func(int64, string) { visited++ }) }, done: visitedAll},
		"Clear":   {prepare: fill, work: clearAll, done: visitedAll},
		"Clear while the index grows": {prepare: func(g *fixture) {
			fill(g)
			g.shards[0].beginResize(2 * g.cells())
		}, work: clearAll, done: visitedAll},
		"expiry": {prepare: fill, work: func(g *fixture) {
			g.pass(2 * time.Hour)
			visited = g.ExpireDue(g.now, func() {})
		}, done: visitedAll},
		"Reap": {prepare: func(g *fixture) { g.removeKeys("k", 0, keys) },
			work: func(g *fixture) { visited = g.Reap(math.MaxUint64, func(*Record) {}) }, done: visitedAll},
		"cleaning the purge queue": {prepare: func(g *fixture) { g.removeKeys("k", 0, keys/2) }, work: func(g *fixture) {
			for range 3 {
				g.removeKeys("k", 0, keys/2)
			}
		}, done: func(g *fixture) bool { return g.shards[0].purgeQueue.length < keys*3/2 }},
		"reporting recent reads": {prepare: func(g *fixture) {
			fill(g)
			g.hooks.Touched = func(string, int64) { visited++ }
			g.getKeys("k", keys)
		}, work: func(g *fixture) { g.sendRecentReads(g.now) }, done: visitedAll},
		"sampling a rare victim": {prepare: func(g *fixture) {
			g.putKeys("permanent", 0, keys)
			g.putMany("k", 4, 1, forAnHour)
		}, work: func(g *fixture) { visited = len(g.candidates(nil, g.now, sampleSize)) },
			done: func(*fixture) bool { return visited == 4 }},
		"the first eviction, and an overflow": {prepare: func(g *fixture) { g.putKeys("k", 0, keys) }, work: func(g *fixture) {
			g.maxObjects = keys - 1
			g.Evict()
		}, done: func(g *fixture) bool { return g.Len() == keys-1 && !g.shards[0].sparesPermanent }},
		"eviction after all keys were read": {policy: ByAccess, prepare: func(g *fixture) {
			g.maxObjects = keys
			fill(g)
			g.putMany("first", 1, 1, forAnHour)
			g.getKeys("k", keys)
		}, work: func(g *fixture) { g.putMany("second", 2, 1, forAnHour) },
			done: func(g *fixture) bool { return !g.holdsKey("first0") && !g.holdsKey("k1") && g.holdsKey("k2") }},
		"aging frequencies": {policy: ByFrequency, prepare: func(g *fixture) {
			g.maxObjects = keys
			fill(g)
			g.shards[0].hits.Add(agingPeriod * keys)
		}, work: func(g *fixture) { g.putMany("more", 100, 1, forAnHour) },
			done: func(g *fixture) bool { return g.shards[0].lfu.aged > 0 && g.shards[0].lfu.slotsToAge == 0 }},
	} {
		t.Run(name, func(t *testing.T) {
			b := NewBudget(func() int64 { return base })
			b.SetLimit(1 << 30)
			g := open(t, Config{Policy: c.policy, Shards: 1, MaxObjects: -1, Budget: b})
			if c.prepare != nil {
				c.prepare(g)
			}
			visited = 0
			if most := g.mostVisits(func() { c.work(g) }); most == 0 || most > allowed {
				t.Errorf("%d slots were visited under one lock, want 1 to %d", most, allowed)
			}
			if !c.done(g) {
				t.Errorf("the work was not done: %d visits, %d keys, %d slots, %d cells", visited, g.Len(), g.slots(), g.cells())
			}
		})
	}
}

func (g *fixture) getKeys(prefix string, n int) {
	for i := range n {
		g.Get(g.now, fmt.Sprint(prefix, i))
	}
}
