// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"

	"lateral/internal/base/cache"
)

// When a region reaches its own bounds, it evicts elements with a TTL ("volatile") before elements
// without one ("permanent"), each group in the order of the policy. Queued jobs and tag sets have
// no TTL, and must outlast cache entries. This preference does not apply under the MRU policy, or
// if evicted elements survive elsewhere.
//
// If a region overflows with permanent elements alone, it is evidently used as a cache of such
// elements, and would never again have space for a lock or a session. From then on it treats all
// elements alike, until it is half empty.

// permanentRank is set in the rank of an element without a TTL while shard.sparesPermanent is true,
// so that the element sorts after all elements with a TTL.
const permanentRank = 1 << 62

// sparesPermanent reports whether elements with a TTL are currently evicted before elements without
// one.
func (t *Table) sparesPermanent() bool {
	if t.hasCopies.Load() || t.policy == ByMRU {
		return false
	}
	return !t.overflowed.Load()
}

// reorder rebuilds the shards' heaps if the result of sparesPermanent has changed. The caller must
// hold t.evicting.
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

// reorder updates permanentRank in the rank of each element. The caller must hold the write lock,
// which is released periodically. It must also hold Table.evicting, because the heap's order is wrong
// in the meantime.
func (s *shard) reorder() {
	h := &s.live
	s.eachVersion(s.yield, func(e *Entry, slot uint32) (more bool) {
		if !isLive(e.state) {
			return true
		}
		i := int(s.pos[slot])
		rank := h.ranks[i] &^ permanentRank
		if s.sparesPermanent && !IsVolatile(e.attr) {
			rank |= permanentRank
		}
		if rank != h.ranks[i] {
			h.ranks[i] = rank
			s.siftDown(h, i)
			h.noteLeast()
		}
		return true
	})
}

// order returns e's sort key in the eviction heap, including permanentRank if that applies.
func (s *shard) order(p Policy, e *Entry) uint64 {
	if s.sparesPermanent && isLive(e.state) && !IsVolatile(e.attr) {
		return p.order(e) | permanentRank
	}
	return p.order(e)
}

// countVolatile returns the number of elements with a TTL. The caller must not hold a shard's lock.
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

// holdsBothKinds reports whether the table prefers to evict elements with a TTL, and holds elements
// both with and without a TTL.
func (t *Table) holdsBothKinds() bool {
	if !t.sparesPermanent() {
		return false
	}
	n := t.countVolatile()
	return n > 0 && n < t.elements.Load()
}

// isMixed reports whether a ByFrequency eviction from this shard could wrongly pick an element
// without a TTL, while the table has elements with a TTL that should go first. arriving holds the
// attributes of the element being inserted.
func (t *Table) isMixed(s *shard, arriving *cache.Attributes) bool {
	if !t.sparesPermanent() || s.tally.volatile == s.elements() {
		return false
	}
	return t.hadVolatile.Load() || IsVolatile(arriving)
}

// evictVolatile evicts the least used of a few sampled elements with a TTL, and returns false if it
// finds none. The caller must hold t.evicting.
func (t *Table) evictVolatile() bool {
	for range t.shards {
		t.nextShard++
		s := &t.shards[t.nextShard&(len(t.shards)-1)]
		s.mu.Lock()
		var victim *Entry
		var at uint32
		// The victim could change while the lock is released, so stop searching once there is one.
		pause := func() (more bool) {
			if victim == nil {
				s.yield()
			}
			return victim == nil
		}
		t.walkEvictable(s, samplePerShard, pause, func(e *Entry, slot uint32) {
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

// NoRoomFor reports whether a new element would be evicted immediately, because it has a TTL and
// the region is full of elements without one. A nil attr means the region's defaults.
func (t *Table) NoRoomFor(key string, size int, attr *cache.Attributes) bool {
	if !t.displaces(size, attr) || t.countVolatile() > 0 {
		return false
	}
	e, _ := t.Lookup(key)
	return e.Attr == nil || e.State != cache.Live
}

// displaces reports whether storing a new element with a TTL would force an eviction, in a table
// that evicts elements with a TTL first.
func (t *Table) displaces(size int, attr *cache.Attributes) bool {
	return IsVolatile(cmp.Or(attr, t.attrs.Default)) && t.WouldEvict(int64(size)) && t.sparesPermanent() && t.Len() > 0 && !t.rule.Load().governsBounds
}

// Overflowed reports whether the region has started to evict elements that have no TTL and no copy
// elsewhere.
func (t *Table) Overflowed() bool { return t.overflowed.Load() }

// ReconcileOverflow updates whether the region evicts elements without a TTL like any others (see
// Overflowed). A region that is less than half full protects them again. A fuller region stops
// protecting them if a peer has (atPeer), so that all replicas evict in the same order.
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
