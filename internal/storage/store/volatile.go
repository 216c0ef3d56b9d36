// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"

	"lateral/cache"
)

// At its own bounds a region evicts the elements with a lifetime first, each group in the order of
// the policy. Waiting jobs and the sets of tags have none, and must outlast cache entries. The
// exceptions are a region with copies of what it evicts, and the policy MRU.
//
// A region that overflows with elements without a lifetime alone is a cache of those, and would never
// again have room for a lock or a session. So it evicts all elements alike from then on, until it
// is half empty.

// permanentRank is set in the rank of an element without a lifetime.
const permanentRank = 1 << 62

// sparesPermanent reports whether the elements with a lifetime go first.
func (t *Table) sparesPermanent() bool {
	if t.hasCopies.Load() || t.policy == ByMRU {
		return false
	}
	return !t.overflowed.Load()
}

// reorder brings the heaps into line with sparesPermanent. The caller holds evicting.
func (t *Table) reorder() {
	spares := t.sparesPermanent()
	if t.shards[0].sparesPermanent == spares {
		return
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		s.sparesPermanent = spares
		if s.ranked && t.policy != ByFrequency {
			s.reorder()
		}
		s.mu.Unlock()
	}
}

func (s *shard) reorder() {
	h := &s.live
	for i := range h.slots {
		h.ranks[i] &^= permanentRank
		if s.sparesPermanent && !IsVolatile(s.at(h.slots[i]).attr) {
			h.ranks[i] |= permanentRank
		}
		s.siftUp(h, i)
	}
	h.noteLeast()
}

// order is the place of an entry in its heap.
func (s *shard) order(p Policy, e *Entry) uint64 {
	if s.sparesPermanent && isLive(e.state) && !IsVolatile(e.attr) {
		return p.order(e) | permanentRank
	}
	return p.order(e)
}

// countVolatile counts the elements with a lifetime. The caller must hold no lock of a shard.
func (t *Table) countVolatile() (n int64) {
	if !t.hadVolatile.Load() {
		return 0
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		n += int64(s.tally.volatile)
		s.mu.RUnlock()
	}
	return n
}

// holdsBothKinds reports whether there are elements to spare, and others to evict in their place.
func (t *Table) holdsBothKinds() bool {
	if !t.sparesPermanent() {
		return false
	}
	n := t.countVolatile()
	return n > 0 && n < t.elements.Load()
}

// isMixed reports whether the policy ByFrequency may have to spare a shard's next victim when an
// element arrives.
func (t *Table) isMixed(s *shard, arriving *cache.Attributes) bool {
	if !t.sparesPermanent() || s.tally.volatile == s.elements() {
		return false
	}
	return t.hadVolatile.Load() || IsVolatile(arriving)
}

// evictVolatile evicts the least used of a few elements with a lifetime; false if there is none.
// The caller holds evicting.
func (t *Table) evictVolatile() bool {
	for range t.shards {
		t.nextShard++
		s := &t.shards[t.nextShard&(len(t.shards)-1)]
		s.mu.Lock()
		var victim *Entry
		var at uint32
		t.walkEvictable(s, samplePerShard, func(e *Entry, slot uint32) {
			if victim == nil || cmp.Or(cmp.Compare(e.uses(), victim.uses()), cmp.Compare(e.time, victim.time)) < 0 {
				victim, at = e, slot
			}
		})
		if victim != nil {
			t.evictSlot(s, at)
		}
		s.mu.Unlock()
		if victim != nil {
			return true
		}
	}
	return false
}

// NoRoomFor reports whether a new element would be evicted at once, because it has a lifetime and
// the region is full of elements without one. attr is nil for the region's own.
func (t *Table) NoRoomFor(key string, size int, attr *cache.Attributes) bool {
	if !t.displaces(size, attr) || t.countVolatile() > 0 {
		return false
	}
	e, _ := t.Lookup(key)
	return e.Attr == nil || e.State != cache.Live
}

// displaces reports whether a new element with a lifetime would exceed the bounds of a region that
// spares the elements without one.
func (t *Table) displaces(size int, attr *cache.Attributes) bool {
	return IsVolatile(cmp.Or(attr, t.attrs.Default)) && t.WouldEvict(int64(size)) && t.sparesPermanent() && t.Len() > 0 && !t.rule.Load().governsBounds
}

// Overflowed reports whether the region evicts elements without a lifetime that are held nowhere else.
func (t *Table) Overflowed() bool { return t.overflowed.Load() }

// ReconcileOverflow ends an overflow if the region is half empty. Otherwise it joins that of a peer, so
// that the replicas evict in the same order.
func (t *Table) ReconcileOverflow(atPeer bool) {
	if !atPeer && !t.overflowed.Load() {
		return
	}
	halfOfObjects := t.maxObjects >= 0 && t.elements.Load() >= int64(t.maxObjects/2)
	halfOfBytes := t.maxBytes > 0 && t.bytes.Load() >= t.maxBytes/2
	t.evicting.Lock()
	defer t.evicting.Unlock()
	t.overflowed.Store((halfOfObjects || halfOfBytes) && !t.hasCopies.Load())
	t.reorder()
}
