// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/cache"
)

// evict evicts until the table is within its bounds.
func (t *table) evict() {
	if !t.full() && !t.tooManyTombstones() {
		return
	}
	t.evicting.Lock()
	defer t.evicting.Unlock()
	for t.full() && t.evictFrom(cache.Live) {
	}
	for t.tooManyTombstones() && t.evictFrom(cache.Tombstone) {
	}
}

// evictFrom evicts an element or a tombstone; false if there is none.
func (t *table) evictFrom(state cache.State) bool {
	if t.policy == byFrequency && isLive(state) {
		return t.evictCold()
	}
	s := t.lockSmallest(state)
	if s == nil {
		return false
	}
	defer s.mu.Unlock()
	t.evictSlot(s, s.heapOf(state).slots[0])
	return true
}

func (t *table) evictSlot(s *shard, slot uint32) {
	e := s.at(slot)
	if isLive(e.state) {
		t.evictions.Add(1)
	}
	switch {
	case e.state == pushedOut:
		t.forget(s, e, slot)
	case t.gone(e.version()) && isLive(e.state) && t.dead.Load() < t.maxDead/2: // tombstones go first
		t.strip(s, e, slot, pushedOut)
		t.traces.Add(1)
		s.indexTombstone(e.time, e.time, slot)
	default:
		t.forget(s, e, slot)
	}
}

// reap drops the tombstones up to a time, and reports each.
func (t *table) reap(upTo uint64, dropped func(h *held)) (n int) {
	if t.dead.Load() == 0 {
		return 0
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		g := &s.purgeQueue
		for ; g.next < len(g.list) && g.list[g.next].until <= upTo; g.next++ {
			x := g.list[g.next]
			if !s.holdsTombstone(x) {
				continue
			}
			e := s.at(x.slot)
			if e.state == pushedOut {
				t.forget(s, e, x.slot)
				continue
			}
			h := e.version()
			dropped(&h)
			t.forget(s, e, x.slot)
			n++
		}
		if g.next == len(g.list) {
			*g = purgeQueue{list: g.list[:0]}
			if cap(g.list) > 4*minPurgeQueue {
				g.list = nil
			}
		}
		s.mu.Unlock()
	}
	return n
}

// lockSmallest returns the shard whose first in the heap of a state is the
// smallest of all, locked; nil if all are empty. Only evict ever holds two
// shards, one at a time, so their order does not matter.
func (t *table) lockSmallest(state cache.State) *shard {
	first, least, second := 0, uint64(math.MaxUint64), uint64(math.MaxUint64)
	for i := range t.shards {
		bound := t.shards[i].heapOf(state).least.Load()
		if second = min(second, max(bound, least)); bound < least {
			first, least = i, bound
		}
	}
	s := &t.shards[first]
	s.mu.Lock()
	h := s.heapOf(state)
	if s.settle(t.policy, h); h.least.Load() < second {
		return s
	}
	for i := range t.shards {
		// What a shard says is a lower bound. Ties matter between replicas only.
		u, least := &t.shards[i], h.least.Load()
		v := u.heapOf(state)
		if bound := v.least.Load(); u == s || bound > least || bound == least && t.policy != byStamp {
			continue
		}
		u.mu.Lock()
		u.settle(t.policy, v)
		if u.beats(v, s, h) {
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
