// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"slices"
	"unsafe"
)

// A shard keeps the slots of removed entries for reuse. If a few large elements replace many small
// ones, the free slots would occupy most of the memory limit forever, so the Budget compacts such
// shards.

// minSparse is the minimum number of free slots that makes a compaction worthwhile.
const minSparse = 2 * chunkSize

// sparse reports whether enough slots are free that the cost of a compaction is amortized over the
// removals that freed them.
func (s *shard) sparse() bool { return s.free.count >= minSparse && s.free.count > int(s.used)/8 }

// allSteps lets compact run until it has filled the slots that were free when it was called.
const allSteps = math.MaxInt

// compact moves the last entries into the free slots, and releases the unused chunks. It works in
// place, because all shards become sparse at the same time, when memory is already full. The caller
// must hold the write lock, which is released between steps.
//
// It stops after maxSteps steps. It also stops while a snapshot or a pass over the slots is in
// progress, since these would miss moved entries. s.compacting then stays set.
func (s *shard) compact(maxSteps int) {
	for step := range min(maxSteps, s.free.count/walkSlots+1) {
		if step > 0 {
			s.yieldCore()
		}
		if s.activePasses.Load() > 0 || len(s.snapshots) > 0 {
			break
		}
		s.compactStep()
	}
	s.compacting = s.free.count > 0
	s.releaseUnusedSlots()
}

// compactStep vacates up to walkSlots slots at the end of the shard.
func (s *shard) compactStep() {
	const ahead = 16
	for range min(walkSlots, s.free.count) {
		last := s.used - 1
		if last >= ahead {
			prefetch(uintptr(unsafe.Pointer(s.at(last - ahead).head)))
		}
		if s.at(last).free() {
			s.unlinkFreeSlot(last)
		} else {
			s.moveEntry(last, s.takeFreeSlot())
		}
		s.used--
	}
	if s.ranked {
		s.pos = s.pos[:s.used]
	}
	if max(s.lfu.hand, s.lfu.coldest) >= s.used {
		s.lfu.hand, s.lfu.coldest = 0, 0
	}
}

// moveEntry moves an entry to a lower, empty slot, and updates the indexes and the eviction heap. The purge
// queue, the time index and the deadlines do not refer to slots.
func (s *shard) moveEntry(from, to uint32) {
	e := s.at(from)
	hash := s.hashOf(e)
	s.index.renumber(hash, from, to)
	if s.hasCopied(hash) {
		s.resize.next.renumber(hash, from, to)
	}
	if s.ranked && s.pos[from] != unranked {
		h, i := s.heapOf(e.state), int(s.pos[from])
		s.setHeapSlot(h, i, to, h.ranks[i])
	}
	if at, ok := e.ends(); ok {
		s.lowerExpiry(to, at)
	}
	s.moveDown(from, to)
}

// releaseUnusedSlots frees the chunks beyond s.used and, once a compaction is complete, the spare
// capacity of the eviction heaps.
func (s *shard) releaseUnusedSlots() {
	if needed := int(s.used+chunkSize-1) / chunkSize; needed < len(s.chunks) {
		s.chunks = slices.Clone(s.chunks[:needed]) // Warm may still be reading the old list
		s.publishLayout()
	}
	if s.ranked && !s.compacting {
		s.pos = slices.Clone(s.pos)
		for _, h := range [...]*evictHeap{&s.live, &s.dead} {
			h.slots, h.ranks = slices.Clone(h.slots), slices.Clone(h.ranks)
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
		if s.free.count > s.count()/notablePart {
			s.compact(allSteps)
		}
		s.finishResize()
		for len(s.index.cells) > smallIndex && s.count() < s.indexCapacity()/2 {
			s.beginResize(len(s.index.cells) / 2)
			s.finishResize()
		}
		s.mu.Unlock()
	}
	t.reweigh(inWrite)
}
