// SPDX-License-Identifier: Apache-2.0

package store

import "slices"

// A shard keeps the slots of removed entries for reuse. If a few large elements replace many small
// ones, the free slots would occupy most of the memory limit forever, so the Budget compacts such
// shards.

// minSparse is the minimum number of free slots that makes a compaction worthwhile.
const minSparse = 2 * chunkSize

// sparse reports whether enough slots are free that the cost of a compaction is amortized over the
// removals that freed them.
func (s *shard) sparse() bool { return len(s.free) >= minSparse && len(s.free) > int(s.used)/8 }

// compact moves the entries down into the free slots, preserving their order, and releases the
// unused chunks. It works in place, because all shards become sparse at the same time, when memory
// is already full. It does nothing while a snapshot or a pass over the slots is in progress, since
// these would miss moved entries. The caller must hold the write lock.
func (s *shard) compact() {
	if s.activePasses.Load() > 0 || len(s.snapshots) > 0 {
		return
	}
	// Translate the stored slot numbers first, while the entries are still in their old slots.
	slices.Sort(s.free)
	s.renumberPurgeQueue()
	if s.ranked {
		s.renumberHeaps()
	}
	// Move the entries, and rebuild the hash index along the way.
	clear(s.index)
	var next uint32
	for slot := range s.used {
		if s.at(slot).free() {
			continue
		}
		s.prefetchAhead(slot)
		*s.at(next), *s.at(slot) = *s.at(slot), *s.at(next)
		s.addToIndex(next, s.hashOf(s.at(next)))
		next++
	}
	s.lfu.hand, s.lfu.coldest = 0, 0
	s.chunks = append([]*chunk(nil), s.chunks[:(next+chunkSize-1)/chunkSize]...)
	s.free, s.used = nil, next
	s.publishLayout()
}

// slotAfterCompaction returns the slot to which compact will move the entry in slot. s.free must be
// sorted.
func (s *shard) slotAfterCompaction(slot uint32) uint32 {
	freeBelow, _ := slices.BinarySearch(s.free, slot)
	return slot - uint32(freeBelow)
}

// renumberPurgeQueue updates the slot numbers in the purge queue, and drops stale references. It
// must run before compact moves the entries.
func (s *shard) renumberPurgeQueue() {
	var kept []purgeRef
	for _, x := range s.purgeQueue.list[s.purgeQueue.next:] {
		if s.holdsTombstone(x) {
			x.slot = s.slotAfterCompaction(x.slot)
			kept = append(kept, x)
		}
	}
	s.purgeQueue = purgeQueue{list: kept}
}

func (s *shard) renumberHeaps() {
	s.pos = slices.Repeat([]uint32{unranked}, s.count())
	for _, h := range [...]*evictHeap{&s.live, &s.dead} {
		h.slots, h.ranks = slices.Clone(h.slots), slices.Clone(h.ranks) // cloning releases the spare capacity
		for i, slot := range h.slots {
			s.setHeapSlot(h, i, s.slotAfterCompaction(slot), h.ranks[i])
		}
	}
}

// Shrink releases slots and index space after a transaction has been rolled back. undone is the
// number of keys that the transaction had written. Without Shrink that memory would count against
// the limit, and a refused command would cause evictions.
func (t *Table) Shrink(undone int) {
	const notablePart = 256 // less than 1/256 of the keys is not worth a pass over all of them
	if undone < max(t.Len()/notablePart, minSparse) {
		return
	}
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.Lock()
		if len(s.free) > s.count()/notablePart {
			s.compact()
		}
		for len(s.index) > smallIndex && s.count() < s.indexCapacity()/2 {
			s.resize(len(s.index) / 2)
		}
		s.mu.Unlock()
	}
	t.reweigh()
}
