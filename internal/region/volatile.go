// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"

	"lateral/cache"
	"lateral/internal/mutant"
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
func (t *table) sparesPermanent() bool {
	if t.hasCopies || t.policy == byMRU || mutant.Off(mutant.BoundEvictsVolatileFirst) {
		return false
	}
	return !t.overflowed.Load()
}

// reorder brings the heaps into line with sparesPermanent. The caller holds evicting.
func (t *table) reorder() {
	spares := t.sparesPermanent()
	if t.shards[0].sparesPermanent == spares {
		return
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		s.sparesPermanent = spares
		if s.ranked && t.policy != byFrequency {
			s.reorder()
		}
		s.mu.Unlock()
	}
}

func (s *shard) reorder() {
	h := &s.live
	for i := range h.slots {
		h.ranks[i] &^= permanentRank
		if s.sparesPermanent && !isVolatile(s.at(h.slots[i]).attr) {
			h.ranks[i] |= permanentRank
		}
		s.up(h, i)
	}
	h.noteLeast()
}

// order is the place of an entry in its heap.
func (s *shard) order(p policy, e *entry) uint64 {
	if s.sparesPermanent && isLive(e.state) && !isVolatile(e.attr) {
		return p.order(e) | permanentRank
	}
	return p.order(e)
}

// countVolatile counts the elements with a lifetime. The caller must hold no lock of a shard.
func (t *table) countVolatile() (n int64) {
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
func (t *table) holdsBothKinds() bool {
	if !t.sparesPermanent() {
		return false
	}
	n := t.countVolatile()
	return n > 0 && n < t.elements.Load()
}

// isMixed reports whether the policy byFrequency may have to spare a shard's next victim when an
// element arrives.
func (t *table) isMixed(s *shard, arriving *cache.Attributes) bool {
	if !t.sparesPermanent() || s.tally.volatile == s.elements() {
		return false
	}
	return t.hadVolatile.Load() || isVolatile(arriving)
}

// evictVolatile evicts the least used of a few elements with a lifetime; false if there is none.
// The caller holds evicting.
func (t *table) evictVolatile() bool {
	for range t.shards {
		t.nextShard++
		s := &t.shards[t.nextShard&(len(t.shards)-1)]
		s.mu.Lock()
		var victim *entry
		var at uint32
		t.walkEvictable(s, samplePerShard, func(e *entry, slot uint32) {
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
func (r *Region) NoRoomFor(key string, size int, attr *cache.Attributes) bool {
	if !r.displaces(size, attr) || r.mem.countVolatile() > 0 {
		return false
	}
	e, _ := r.Lookup(key)
	return e.Attr == nil || e.State != cache.Live
}

// displaces reports whether a new element with a lifetime would exceed the bounds of a region that
// spares the elements without one.
func (r *Region) displaces(size int, attr *cache.Attributes) bool {
	return isVolatile(cmp.Or(attr, r.attr)) && r.full(int64(size)) && r.mem.sparesPermanent() && r.Len() > 0
}

// Overflowed reports whether the region evicts elements without a lifetime that are held nowhere else.
func (r *Region) Overflowed() bool { return r.mem.overflowed.Load() }

// ReviewOverflow ends an overflow if the region is half empty. Otherwise it joins that of a peer, so
// that the replicas evict in the same order.
func (r *Region) ReviewOverflow(atPeer bool) {
	t := r.mem
	if !atPeer && !t.overflowed.Load() {
		return
	}
	halfOfObjects := t.maxObjects >= 0 && t.elements.Load() >= int64(t.maxObjects/2)
	halfOfBytes := t.maxBytes > 0 && t.bytes.Load() >= t.maxBytes/2
	t.evicting.Lock()
	defer t.evicting.Unlock()
	t.overflowed.Store((halfOfObjects || halfOfBytes) && !t.hasCopies)
	t.reorder()
}

// mayHaveNoRoom reports whether the caller of a put in place has to ask NoRoomFor, which needs other
// locks than that of this shard.
func (u *update) mayHaveNoRoom(size int, attr *cache.Attributes) bool {
	return u.shard.tally.volatile == 0 && u.region.displaces(size, attr)
}

// hasCopies reports whether an eviction loses nothing: a tier takes the element, or the region is
// invalidated, and so only a cache of some source.
func (r *Region) hasCopies() bool {
	for _, b := range r.settings.Auxiliaries {
		if b.Kind == cache.Disk && b.UseDisk && r.attr.Spool {
			return true
		}
		if b.Kind == cache.RemoteTier && b.UseRemote && r.attr.Remote {
			return true
		}
	}
	return r.mode.Invalidated()
}
