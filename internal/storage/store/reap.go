// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"slices"

	"lateral/cache"
)

// purgeRef locates a tombstone, so that purging needs no scan.
type purgeRef struct {
	time  uint64 // of its stamp
	until uint64 // what must be stable before it goes
	slot  uint32
}

// purgeQueue has the tombstones of a shard, roughly in the order of purging. A reference is stale
// if its slot has been reused.
type purgeQueue struct {
	list []purgeRef
	next int // those before it are done with
}

// minPurgeQueue is the length up to which stale references are not removed.
const minPurgeQueue = 64

// indexTombstone queues a tombstone. Stale references are bounded by the number of entries.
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

// trim drops the references that are done with, once they are half of all. Under steady removals the queue is never empty.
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

// holdsTombstone reports whether a reference is still valid.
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
