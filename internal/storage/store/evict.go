// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"

	"lateral/cache"
	"lateral/internal/base/invariant"
)

// Evict evicts until the table is within its bounds, and the node within its Budget.
// The caller must hold no lock of a shard.
func (t *Table) Evict() {
	if t.full() || t.exceedsRule() || t.tooManyTombstones() {
		t.evictToBounds()
	}
	t.budget.afterWrite()
	t.budget.throttleForSnapshot()
	t.budget.paceWrite()
}

func (t *Table) evictToBounds() {
	allowed := t.budget.freeze.beginEviction()
	if !allowed {
		return
	}
	defer t.budget.freeze.endEviction()
	t.evicting.Lock()
	defer t.evicting.Unlock()
	t.Decide(func() {
		t.evictByRule()
		for more := !t.rule.Load().governsBounds; more && t.full(); {
			more = t.evictFrom(cache.Live)
			t.reorder()
		}
	})
	for more := true; more && t.tooManyTombstones(); {
		more = t.evictTombstone()
	}
}

// evictTombstone is false if there is none. Copies that follow one log need not agree on the oldest, so they
// take it from the purge queues. Building the heaps would hold up a write for a time that grows with all keys.
func (t *Table) evictTombstone() bool {
	var s *shard
	if t.hooks.LogTime != nil {
		s = t.nextToPurge()
	}
	if s == nil {
		return t.evictFrom(cache.Tombstone)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if g := &s.purgeQueue; g.next < len(g.list) {
		x := g.list[g.next]
		g.next++
		postponed := t.postponePurge(s, x, x.until)
		if postponed {
			return false
		}
		if s.holdsTombstone(x) {
			t.evictSlot(s, x.slot)
		}
	}
	return true
}

// evictFrom evicts an element or a tombstone; false if there is none.
func (t *Table) evictFrom(state cache.State) bool {
	if t.policy == ByFrequency && isLive(state) {
		return t.evictCold()
	}
	s := t.lockSmallest(state)
	if s == nil {
		return false
	}
	slot := s.heapOf(state).slots[0]
	unwritten := t.Unwritten(s.at(slot))
	if !unwritten {
		t.evictForBounds(s, slot)
	}
	s.mu.Unlock()
	if unwritten && isLive(state) { // an old value may get a new lifetime again and again
		return t.evictSampled()
	}
	return !unwritten
}

// evictForBounds is evictSlot for the table's own bounds, which may take any element.
func (t *Table) evictForBounds(s *shard, slot uint32) {
	e := s.at(slot)
	if isLive(e.state) && !t.overflowed.Load() && !t.hasCopies.Load() && !IsVolatile(e.attr) {
		t.overflowed.Store(true)
	}
	t.evictSlot(s, slot)
}

func (t *Table) evictsInLog() bool { return t.hooks.Lost != nil && t.Role() != Independent }

func (t *Table) evictSlot(s *shard, slot uint32) {
	e := s.at(slot)
	if isLive(e.state) {
		t.evictions.Add(1)
	}
	if e.state == evictedMarker {
		t.remove(s, e, slot)
		return
	}
	if t.evictsInLog() {
		t.hooks.Lost(e.recordWithoutValue(&s.victimAttr), e.SharedVersion())
		t.recycle(s, e, slot)
		return
	}
	wantsMarker := t.hooks.Evicted(e.Record())
	hasRoom := t.dead.Load() < t.tombstoneLimit/2 // markers must not displace tombstones
	if !wantsMarker || !hasRoom || !isLive(e.state) {
		t.remove(s, e, slot)
		return
	}
	t.stripValue(s, e, slot, evictedMarker)
	t.markers.Add(1)
	s.indexTombstone(e.time, e.time, slot)
}

// Reap drops the tombstones up to a time, and reports each.
func (t *Table) Reap(upTo uint64, dropped func(rec *Record)) (n int) {
	if t.dead.Load() == 0 {
		return 0
	}
	for i := range t.shards {
		n += t.reapShard(&t.shards[i], upTo, dropped)
	}
	return n
}

func (t *Table) reapShard(s *shard, upTo uint64, dropped func(rec *Record)) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	g := &s.purgeQueue
	for step := 1; g.next < len(g.list) && g.list[g.next].until <= upTo; step++ {
		x := g.list[g.next]
		g.next++
		postponed := t.postponePurge(s, x, upTo)
		if !postponed && s.holdsTombstone(x) {
			e := s.at(x.slot)
			if e.state != evictedMarker {
				rec := e.Record()
				dropped(&rec)
				n++
			}
			t.remove(s, e, x.slot)
		}
		if step%walkSlots == 0 {
			s.yield()
		}
	}
	g.trim()
	return n
}

// lockSmallest returns the shard whose first in the heap of a state is the
// smallest of all, locked; nil if all are empty. Only evict ever holds two
// shards, one at a time, so their order does not matter.
func (t *Table) lockSmallest(state cache.State) *shard {
	first := 0
	least, second := uint64(math.MaxUint64), uint64(math.MaxUint64)
	for i := range t.shards {
		bound := t.shards[i].heapOf(state).least.Load()
		second = min(second, max(bound, least))
		if bound < least {
			first, least = i, bound
		}
	}
	s := &t.shards[first]
	s.mu.Lock()
	h := s.heapOf(state)
	s.refreshHeapTop(t.policy, h)
	if h.least.Load() < second {
		return s
	}
	for i := range t.shards {
		// What a shard says is a lower bound. Ties matter between replicas only.
		u, least := &t.shards[i], h.least.Load()
		v := u.heapOf(state)
		bound := v.least.Load()
		mayBeat := bound < least || (bound == least && t.policy == ByStamp)
		if u == s || !mayBeat {
			continue
		}
		u.mu.Lock()
		u.refreshHeapTop(t.policy, v)
		if u.evictsBefore(v, s, h) {
			s, u = u, s
			h = v
		}
		u.mu.Unlock()
	}
	if len(h.slots) == 0 {
		s.mu.Unlock()
		return nil
	}
	return s
}

// EvictedForBounds reports whether MaxObjects or MaxBytes has evicted an element.
func (t *Table) EvictedForBounds() bool {
	all := t.evictions.Load() // first, as budgetEvictions is counted first
	return all > t.budgetEvictions.Load()
}

func (t *Table) evictForBudget(s *shard, slot uint32) {
	if invariant.Enabled {
		t.checkVictim(s.at(slot))
	}
	t.budgetEvictions.Add(1)
	t.evictSlot(s, slot)
}

// EvictOlder repeats an eviction that another Budget has chosen by a heat (Hooks.Chosen). It spares an
// element that is not older than the stamp, or has been used since. During a freeze it is postponed.
func (t *Table) EvictOlder(now int64, key string, stamp cache.Stamp, heat int64) {
	allowed := t.budget.freeze.beginOrPostpone(t, key, stamp, heat)
	if !allowed {
		return
	}
	defer t.budget.freeze.endEviction()
	hash := t.Hash(key)
	s := t.shard(hash)
	s.lock()
	defer s.unlock()
	e, slot := s.find(key, uint32(hash))
	if e == nil || !isLive(e.state) || !e.shared || e.Hidden() != nil {
		return
	}
	keeps := !e.Stamp().Before(stamp) || !t.evictable(e) || t.hasUnreportedUse(e, now, heat)
	if !keeps {
		t.Decide(func() { t.evictForBudget(s, slot) })
	} else if t.hooks.Spared != nil {
		t.hooks.Spared()
	}
}

// hasUnreportedUse reports whether an element has had a use that the heat of another copy does not reflect.
// It becomes false in time, or once that copy has the time of the use; else the element would be
// evicted there and brought back for ever.
func (t *Table) hasUnreportedUse(e *Entry, now, theirHeat int64) bool {
	heat := t.heat(e)
	if heat <= theirHeat+readPeriod {
		return false
	}
	return isHot(heat, now) || e.lastUse() > theirHeat+readPeriod
}
