// SPDX-License-Identifier: Apache-2.0

package store

import "unsafe"

// A shard resizes its index by building a second one, a few buckets with each write.
// The current index stays complete until the new one replaces it, so lookups and scans know nothing
// of a resize. A write updates both indexes if its key's bucket has already been copied.

// An indexResize is the state of a resize. It is zero if none is in progress.
type indexResize struct {
	next hashIndex
	// next holds exactly the keys whose bucket in the current index is below copied.
	copied uint32
}

const (
	// resizeBuckets is how many buckets one step copies. An index therefore fills by at most another
	// 1/resizeBuckets of its cells before the resize is complete.
	resizeBuckets = 256
	// smallIndex is the number of cells at or below which an index is not shrunk. Larger indexes do
	// shrink, because scans and samples also pay for empty cells.
	smallIndex = 256
	// largeIndex is the number of cells at which the steps of a resize add up to milliseconds.
	largeIndex = 1 << 15
)

// indexCapacity returns how many entries the index holds before it starts to double. All shards fill
// at the same rate, so large indexes get a slightly different threshold per shard. Otherwise every
// write of a client's pipeline would take a step, and all shards would have two indexes at once.
func (s *shard) indexCapacity() int {
	cells := len(s.index.cells)
	room := cells * 11 / 16
	if cells >= largeIndex {
		room += cells / 16 / MaxShards * s.number
	}
	return room
}

func (s *shard) resizing() bool { return s.resize.next.cells != nil }

// hasCopied reports whether a resize is in progress, and has passed the bucket of hash.
func (s *shard) hasCopied(hash uint32) bool { return hash&s.index.mask() < s.resize.copied }

// beginResize starts a resize to the given number of cells, and abandons any resize in progress.
func (s *shard) beginResize(cells int) {
	s.resize = indexResize{next: hashIndex{make([]uint32, cells), max(s.index.slotMask, uint32(cells-1))}}
}

// resizeStep copies the next resizeBuckets buckets, and switches to the new index after the last.
func (s *shard) resizeStep() {
	x, r := &s.index, &s.resize
	mask, from := x.mask(), r.copied
	to := min(from+resizeBuckets, uint32(len(x.cells)))
	// Probing may have displaced keys of these buckets up to the next empty cell. end is not wrapped
	// around at the end of the index.
	end := to
	for to > 0 && x.cells[end&mask] != 0 {
		end++
	}
	// Prefetch all entries, and then all keys, so that the cache misses overlap.
	for i := from; i < end; i++ {
		if c := x.cells[i&mask]; c != 0 {
			prefetch(uintptr(unsafe.Pointer(s.at(x.slotIn(c)))))
		}
	}
	for i := from; i < end; i++ {
		if c := x.cells[i&mask]; c != 0 {
			prefetch(uintptr(unsafe.Pointer(s.at(x.slotIn(c)).head)))
		}
	}
	for i := from; i < end; i++ {
		c := x.cells[i&mask]
		if c == 0 {
			continue
		}
		hash := s.hashOf(s.at(x.slotIn(c)))
		displacement := (i - hash) & mask
		if bucket := int64(i) - int64(displacement); bucket >= int64(from) && bucket < int64(to) {
			r.next.add(hash, x.slotIn(c))
		}
	}
	r.copied = to
	if int(to) == len(x.cells) {
		s.index, s.resize = r.next, indexResize{}
		s.publishLayout()
	}
}

// finishResize completes the resize in progress, if any. The caller must hold the write lock, which
// is released between steps.
func (s *shard) finishResize() {
	for s.resizing() {
		s.resizeStep()
		s.yieldCore()
	}
}
