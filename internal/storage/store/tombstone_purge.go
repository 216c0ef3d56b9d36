// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"slices"

	"lateral/cache"
)

// A purgeRef locates a tombstone, so that it can be purged without scanning the shard.
type purgeRef struct {
	time uint64 // the time of the tombstone's stamp
	// the tombstone may be purged once every member has all changes up to this time
	until uint64
	slot  uint32
}

// A purgeQueue lists a shard's tombstones, roughly in the order in which they will be purged. A
// reference becomes stale when its slot is reused.
type purgeQueue struct {
	list []purgeRef
	next int // index of the first reference that has not been processed
}

// minPurgeQueue is the length up to which a purge queue is never searched for stale references.
const minPurgeQueue = 64

// indexTombstone adds a tombstone to the purge queue. When the queue grows beyond twice the number
// of entries, stale references are removed.
func (s *shard) indexTombstone(time, until uint64, slot uint32) {
	g := &s.purgeQueue
	g.list = append(g.list, purgeRef{time, until, slot})
	if len(g.list) <= 2*s.count()+minPurgeQueue {
		return
	}
	kept := g.list[:0]
	for _, x := range g.list[g.next:] {
		if s.holdsTombstone(x) {
			kept = append(kept, x)
		}
	}
	g.list, g.next = kept, 0
}

// trim drops the processed references once they make up half of the queue. It cannot wait for the
// queue to drain, which never happens under a steady rate of removals.
func (g *purgeQueue) trim() {
	if g.next < len(g.list)-g.next {
		return
	}
	*g = purgeQueue{list: slices.Delete(g.list, 0, g.next)}
	if len(g.list) == 0 && cap(g.list) > 4*minPurgeQueue {
		g.list = nil
	}
}

// nextToPurge returns the shard whose queue begins with the oldest reference, or nil if all are empty.
func (t *Table) nextToPurge() (first *shard) {
	oldest := uint64(math.MaxUint64)
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		if g := &s.purgeQueue; g.next < len(g.list) && g.list[g.next].time < oldest {
			first, oldest = s, g.list[g.next].time
		}
		s.mu.RUnlock()
	}
	return first
}

// holdsTombstone reports whether the slot that x refers to still holds the same tombstone or
// eviction marker.
func (s *shard) holdsTombstone(x purgeRef) bool {
	if x.slot >= s.used {
		return false
	}
	e := s.at(x.slot)
	if e.free() || e.time != x.time {
		return false
	}
	return e.state == evictedMarker || (e.state == cache.Tombstone && e.shared)
}
