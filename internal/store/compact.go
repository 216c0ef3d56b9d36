// SPDX-License-Identifier: Apache-2.0

package store

import "slices"

// A shard keeps the slots of removed entries for new ones. Where few large elements replace many small
// ones, those slots would take most of the memory limit for good, so a Budget has the shard compacted.

// minSparse is the number of free slots from which compaction gains anything.
const minSparse = 2 * chunkSize

// sparse reports whether so many slots are free that their removals have paid for a compaction.
func (s *shard) sparse() bool { return len(s.free) >= minSparse && len(s.free) > int(s.used)/8 }

// compact moves the entries into new chunks without free slots, in the same order. It needs the write
// lock, and does nothing during an image, or a pass that has paused, which would miss entries.
func (s *shard) compact() {
	if s.passes.Load() > 0 || len(s.images) > 0 {
		return
	}
	count := s.count()
	chunks := make([]*chunk, (count+chunkSize-1)/chunkSize)
	for i := range chunks {
		chunks[i] = new(chunk)
	}
	moved := make([]uint32, s.used) // the new slot for each old one
	var next uint32
	for slot := range s.used {
		if e := s.at(slot); !e.free() {
			chunks[next/chunkSize].entries[next%chunkSize] = *e
			moved[slot] = next
			next++
		}
	}
	s.renumberPurgeQueue(moved)
	if s.ranked {
		s.renumberHeaps(moved, count)
	}
	s.lfu.hand, s.lfu.coldest = 0, 0
	s.chunks = chunks
	s.free, s.used = nil, next
	s.resize(len(s.index))
}

// renumberPurgeQueue needs the entries in their old slots.
func (s *shard) renumberPurgeQueue(moved []uint32) {
	var kept []purgeRef
	for _, x := range s.purgeQueue.list[s.purgeQueue.next:] {
		if s.holdsTombstone(x) {
			x.slot = moved[x.slot]
			kept = append(kept, x)
		}
	}
	s.purgeQueue = purgeQueue{list: kept}
}

func (s *shard) renumberHeaps(moved []uint32, count int) {
	s.pos = slices.Repeat([]uint32{unranked}, count)
	for _, h := range [...]*evictHeap{&s.live, &s.dead} {
		h.slots, h.ranks = slices.Clone(h.slots), slices.Clone(h.ranks) // without the spare capacity
		for i, slot := range h.slots {
			s.set(h, i, moved[slot], h.ranks[i])
		}
	}
}
