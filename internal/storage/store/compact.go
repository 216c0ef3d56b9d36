// SPDX-License-Identifier: Apache-2.0

package store

import "slices"

// A shard keeps the slots of removed entries for new ones. Where few large elements replace many small
// ones, those slots would take most of the memory limit for good, so a Budget has the shard compacted.

// minSparse is the number of free slots from which compaction gains anything.
const minSparse = 2 * chunkSize

// sparse reports whether so many slots are free that their removals have paid for a compaction.
func (s *shard) sparse() bool { return len(s.free) >= minSparse && len(s.free) > int(s.used)/8 }

// compact moves the entries down into the free slots, in the same order. It works in place, because all shards become
// sparse together, and memory is full then. It needs the write lock, and does nothing during an image, or a pass
// that has paused, which would miss entries.
func (s *shard) compact() {
	if s.activePasses.Load() > 0 || len(s.snapshots) > 0 {
		return
	}
	slices.Sort(s.free)
	s.renumberPurgeQueue()
	if s.ranked {
		s.renumberHeaps()
	}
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

// slotAfterCompaction returns the slot that an entry moves to. The free slots are sorted.
func (s *shard) slotAfterCompaction(slot uint32) uint32 {
	freeBelow, _ := slices.BinarySearch(s.free, slot)
	return slot - uint32(freeBelow)
}

// renumberPurgeQueue needs the entries in their old slots.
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
		h.slots, h.ranks = slices.Clone(h.slots), slices.Clone(h.ranks) // without the spare capacity
		for i, slot := range h.slots {
			s.setHeapSlot(h, i, s.slotAfterCompaction(slot), h.ranks[i])
		}
	}
}

// Shrink follows the undo of a transaction that has written so many keys. Their slots and their part of the index
// would count against the limit, and so a command that was refused would evict.
func (t *Table) Shrink(undone int) {
	const notablePart = 256 // of the keys; fewer are not worth a pass over all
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
