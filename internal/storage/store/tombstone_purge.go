// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"slices"

	"lateral/internal/base/cache"
)

// A purgeRef identifies a tombstone, so that it can be purged without scanning the shard. It holds
// the key's hash rather than the slot, which a compaction may change.
type purgeRef struct {
	time uint64 // the time of the tombstone's stamp
	// the tombstone may be purged once every member has all changes up to this time
	until uint64
	hash  uint32
}

// A purgeQueue lists a shard's tombstones, roughly in the order in which they will be purged. A
// reference becomes stale when its tombstone is overwritten or removed. The queue consists of blocks,
// so that no operation has to visit or copy all references.
type purgeQueue struct {
	blocks      [][]purgeRef // each has 1 to purgeBlock references
	length      int          // number of references in all blocks
	nextToClean int          // the block from which stale references are removed next
}

const (
	purgeBlock = 128
	// minPurgeQueue is the length up to which a purge queue is never searched for stale references.
	minPurgeQueue = 64
)

func (q *purgeQueue) push(x purgeRef) {
	switch n := len(q.blocks); {
	case n == 0:
		q.blocks = append(q.blocks, nil) // most queues stay short, so let the first block grow
	case len(q.blocks[n-1]) == purgeBlock:
		q.blocks = append(q.blocks, make([]purgeRef, 0, purgeBlock))
	}
	last := &q.blocks[len(q.blocks)-1]
	*last = append(*last, x)
	q.length++
}

// first returns the oldest reference. The queue must not be empty.
func (q *purgeQueue) first() purgeRef { return q.blocks[0][0] }

// pop removes and returns the oldest reference. The queue must not be empty.
func (q *purgeQueue) pop() purgeRef {
	x := q.first()
	q.blocks[0] = q.blocks[0][1:]
	q.length--
	if len(q.blocks[0]) == 0 {
		q.blocks[0] = nil
		q.blocks = q.blocks[1:]
		q.nextToClean = max(q.nextToClean-1, 0)
	}
	return x
}

// cleanBlock removes the stale references of one block. Successive calls cycle through the blocks.
func (q *purgeQueue) cleanBlock(stale func(purgeRef) bool) {
	i := q.nextToClean % len(q.blocks)
	before := len(q.blocks[i])
	q.blocks[i] = slices.DeleteFunc(q.blocks[i], stale)
	q.length -= before - len(q.blocks[i])
	// Merge what is left into the previous block if it fits, so that few blocks are nearly empty.
	if i > 0 && len(q.blocks[i-1])+len(q.blocks[i]) <= purgeBlock {
		q.blocks[i-1], q.blocks[i] = append(q.blocks[i-1], q.blocks[i]...), nil
	}
	if len(q.blocks[i]) == 0 {
		q.blocks = slices.Delete(q.blocks, i, i+1)
	} else {
		i++
	}
	q.nextToClean = i
}

// indexTombstone adds the tombstone e to the purge queue, with the purge time until. While the queue
// is longer than twice the number of entries, each call also removes some stale references.
func (s *shard) indexTombstone(e *Entry, until uint64) {
	q := &s.purgeQueue
	q.push(purgeRef{e.time, until, s.hashOf(e)})
	if q.length > 2*s.count()+minPurgeQueue {
		q.cleanBlock(func(x purgeRef) bool {
			tombstone, _ := s.findTombstone(x)
			return tombstone == nil
		})
	}
}

// nextToPurge returns the shard whose queue begins with the oldest reference, or nil if all are empty.
func (t *Table) nextToPurge() (first *shard) {
	oldest := uint64(math.MaxUint64)
	for i := range t.shards {
		s := &t.shards[i]
		s.mu.RLock()
		if q := &s.purgeQueue; q.length > 0 && q.first().time < oldest {
			first, oldest = s, q.first().time
		}
		s.mu.RUnlock()
	}
	return first
}

// findTombstone returns the tombstone or eviction marker that x refers to, and its slot. It returns
// nil if x is stale.
func (s *shard) findTombstone(x purgeRef) (*Entry, uint32) {
	index := &s.index
	for i := x.hash; index.cells[i&index.mask()] != 0; i++ {
		c := index.cells[i&index.mask()]
		if !index.mayMatch(c, x.hash) {
			continue
		}
		e := s.at(index.slotIn(c))
		purgeable := e.state == evictedMarker || (e.state == cache.Tombstone && e.shared)
		if purgeable && e.time == x.time && s.hashOf(e) == x.hash {
			return e, index.slotIn(c)
		}
	}
	return nil, 0
}
