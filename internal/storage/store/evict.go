// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
)

// Evict evicts until the table is within its bounds, or nothing more may be evicted. For example, a
// replica leaves the eviction of elements to the primary, and a Freeze postpones eviction until
// Thaw. Evict also evicts for the node's Budget if usage is more than 1/64 over the limit, and may
// throttle the caller. The caller must not hold a shard's lock.
func (t *Table) Evict() {
	if t.full() || t.exceedsRule() || t.tooManyTombstones() {
		t.evictToBounds()
	}
	t.budget.afterWrite()
	t.budget.throttleForSnapshot()
	t.budget.paceWrite()
}

func (t *Table) evictToBounds() {
	t.reclaim(func() bool { return t.exceedsRule() || (t.full() && t.ChosenRule().Database) })
	allowed := t.budget.freeze.beginEviction()
	if !allowed {
		return
	}
	defer t.budget.freeze.endEviction()
	t.evicting.Lock()
	defer t.evicting.Unlock()
	t.IfMayEvict(func() {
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

// evictTombstone tries to evict one tombstone, and reports whether the caller should continue. It
// also returns true after skipping a stale reference in a purge queue.
//
// Tables that follow a replication log need not agree on which tombstone is oldest, so they take
// the next one from the purge queues. Building the eviction heaps instead would delay a write for a
// time proportional to the number of keys.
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
	if s.purgeQueue.length == 0 {
		return true
	}
	x := s.purgeQueue.pop()
	e, slot := s.findTombstone(x)
	if e == nil {
		return true
	}
	// A tombstone has to stay until the backing tier has the removal.
	postponed := t.postponePurge(s, e, x.until)
	if !postponed {
		t.evictSlot(s, slot)
	}
	return !postponed
}

// evictFrom evicts one element or one tombstone, depending on state. It returns false if none can
// be evicted.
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
	// The first element in eviction order cannot go until the backing tier has its latest change,
	// so pick another victim by sampling. Waiting might never end: an old value can keep getting
	// new TTLs, each of which the tier has to receive.
	if unwritten && isLive(state) {
		return t.evictSampled()
	}
	return !unwritten
}

// evictForBounds evicts the entry in slot to enforce MaxObjects or MaxBytes. If the victim has
// neither a TTL nor a copy elsewhere, the table is marked as overflowed, and stops protecting
// elements without a TTL (evict_volatile.go).
func (t *Table) evictForBounds(s *shard, slot uint32) {
	e := s.at(slot)
	if isLive(e.state) && !t.overflowed.Load() && !t.hasCopies.Load() && !IsVolatile(e.attr) {
		t.overflowed.Store(true)
	}
	t.evictSlot(s, slot)
}

func (t *Table) evictsInLog() bool { return t.hooks.Lost != nil && t.Role() != Independent }

// evictSlot evicts the entry in slot. It calls the Lost or Evicted hook, unless the entry is an
// eviction marker. The caller must hold the shard's write lock.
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
	// The owner may ask for a marker, which keeps an older version of the key from being stored
	// later.
	wantsMarker := t.hooks.Evicted(e.Record())
	hasRoom := t.dead.Load() < t.tombstoneLimit/2 // markers must not displace tombstones
	if !wantsMarker || !hasRoom || !isLive(e.state) {
		t.remove(s, e, slot)
		return
	}
	t.stripValue(s, e, slot, evictedMarker)
	t.markers.Add(1)
	s.indexTombstone(e, e.time)
}

// Reap removes tombstones whose purge time is at most upTo, calls dropped for each, and returns
// their number. In each shard it stops at the first queued tombstone with a later purge time. It
// keeps tombstones that the backing tier may not have yet. Eviction markers are removed too, but
// are not reported or counted.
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
	q := &s.purgeQueue
	for step := 1; q.length > 0 && q.first().until <= upTo; step++ {
		e, slot := s.findTombstone(q.pop())
		if e != nil && !t.postponePurge(s, e, upTo) {
			if e.state != evictedMarker {
				rec := e.Record()
				dropped(&rec)
				n++
			}
			t.remove(s, e, slot)
		}
		if step%walkSlots == 0 {
			s.yield()
		}
	}
	return n
}

// lockSmallest finds the shard that holds the next entry to evict among all entries in the given
// state, and returns that shard locked. It returns nil if there is no such entry.
func (t *Table) lockSmallest(state cache.State) *shard {
	t.buildHeaps()
	// Start again, with the locks released, whenever a heap has many outdated ranks. Readers could
	// outdate ranks as fast as they are refreshed, so the last attempt has no limit.
	for range t.Size()/walkSlots + 1 {
		if s, settled := t.tryLockSmallest(state, walkSlots); settled {
			return s
		}
	}
	s, _ := t.tryLockSmallest(state, math.MaxInt)
	return s
}

// tryLockSmallest returns the locked shard with the next victim in the given state, or nil if there
// is no victim. If a shard has more than maxRefreshes outdated ranks at the top of its heap, settled
// is false and no shard is locked.
//
// It locks two shards at a time, in no particular order. This cannot deadlock, because only the
// holder of Table.evicting locks more than one shard.
func (t *Table) tryLockSmallest(state cache.State, maxRefreshes int) (_ *shard, settled bool) {
	// Without locking, find the shard with the smallest published rank, and the second smallest
	// rank.
	first := 0
	least, second := uint64(math.MaxUint64), uint64(math.MaxUint64)
	for i := range t.shards {
		bound := t.shards[i].heapOf(state).least.Load()
		second = min(second, max(bound, least))
		if bound < least {
			first, least = i, bound
		}
	}
	// Refresh that shard's rank. If it is still below the runner-up, no other shard can win.
	s := &t.shards[first]
	s.mu.Lock()
	h := s.heapOf(state)
	settled = s.refreshHeapTop(t.policy, h, maxRefreshes)
	if !settled {
		s.mu.Unlock()
		return nil, false
	}
	if h.least.Load() < second {
		return s, true
	}
	for i := range t.shards {
		// A published rank is only a lower bound, so lock and refresh each shard that might win.
		// Ties matter only under ByStamp, where all replicas must choose the same victim.
		u, least := &t.shards[i], h.least.Load()
		v := u.heapOf(state)
		bound := v.least.Load()
		mayBeat := bound < least || (bound == least && t.policy == ByStamp)
		if u == s || !mayBeat {
			continue
		}
		u.mu.Lock()
		settled = u.refreshHeapTop(t.policy, v, maxRefreshes)
		if !settled {
			u.mu.Unlock()
			s.mu.Unlock()
			return nil, false
		}
		if u.evictsBefore(v, s, h) {
			s, u = u, s
			h = v
		}
		u.mu.Unlock()
	}
	if len(h.slots) == 0 {
		s.mu.Unlock()
		return nil, true
	}
	return s, true
}

// EvictedForBounds reports whether an element has ever been evicted because of MaxObjects or
// MaxBytes. Victims of evictSampled, which serves the eviction rule, do not count.
func (t *Table) EvictedForBounds() bool {
	all := t.evictions.Load() // load this first, because writers increment budgetEvictions first
	return all > t.budgetEvictions.Load()
}

func (t *Table) evictForBudget(s *shard, slot uint32) {
	if invariant.Enabled {
		t.checkVictim(s.at(slot))
	}
	t.budgetEvictions.Add(1)
	t.evictSlot(s, slot)
}

// EvictOlder repeats an eviction that a peer has chosen (see Hooks.Chosen). heat is the element's
// eviction rank on that peer. The element is kept if its version is not older than stamp, if it is
// local-only or may not be evicted here, or if it was used here more recently than the peer knew.
// While eviction is suspended by Freeze, the call is queued until Thaw.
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
		t.IfMayEvict(func() { t.evictForBudget(s, slot) })
	} else if t.hooks.Spared != nil {
		t.hooks.Spared()
	}
}

// hasUnreportedUse reports whether e was used here more recently than a peer knew when it evicted
// e. theirHeat is the eviction rank that the peer computed (see Table.heat).
//
// The result must become false eventually, as time passes or once the peer learns of the use.
// Otherwise this node would keep the element forever, and the peer would keep receiving and
// evicting it.
func (t *Table) hasUnreportedUse(e *Entry, now, theirHeat int64) bool {
	heat := t.heat(e)
	if heat <= theirHeat+readPeriod {
		return false
	}
	return isHot(heat, now) || e.lastUse() > theirHeat+readPeriod
}
