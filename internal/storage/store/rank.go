// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"math/bits"
	"slices"
	"sync/atomic"

	"lateral/cache"
)

// The order of eviction is a min-heap that is kept lazily. What an entry is
// ordered by (its stamp, its last access) only ever grows, so the rank noted
// when the heap last looked is a lower bound: an update or a read need not
// touch the heap at all, unless the writer changes, which decides ties. To find
// the smallest, the top is brought up to date until it stays on top; then no
// other entry can be smaller.

// A Policy is what a table orders eviction by.
type Policy uint8

const (
	ByStamp     Policy = iota // oldest version first: every replicated region
	ByArrival                 // first in, first out; a put again is an arrival (JCS: FIFO)
	ByAccess                  // least recently used first (JCS: LRU)
	ByMRU                     // most recently read first (JCS: MRU)
	ByFrequency               // see tinylfu.go
)

// order is the present place of an entry; by arrival, that of one just put.
func (p Policy) order(e *Entry) uint64 {
	switch p {
	case ByArrival, ByAccess:
		return atomic.LoadUint64(&e.accessed)
	case ByMRU:
		// JCS MRUMemoryCache: a put goes to the front of the list, a read
		// element to its end, eviction takes the end. A read lowers the
		// order, so Table.touch re-ranks eagerly for this policy.
		a := atomic.LoadUint64(&e.accessed)
		if e.mark {
			return math.MaxInt64 - a
		}
		return 1<<63 | a
	}
	if from := e.ttl().from; isLive(e.state) && from > cache.OwnLife && e.Hidden() == nil { // what is prolonged is in use
		return max(e.time, from)
	}
	return e.OrderStamp().Time
}

// An evictHeap is the order of eviction of a shard's elements, or of its tombstones:
// each have a bound of their own, so that a removal evicts no element.
type evictHeap struct {
	slots []uint32      // the first is next to be evicted
	ranks []uint64      // of these: lower bounds of order(), as of when the heap last looked
	least atomic.Uint64 // ranks[0], for choosing among shards; MaxUint64 if empty, 0 before rankAll
}

// unranked is the place of a slot that is in no heap.
const unranked = math.MaxUint32

// heapOf returns the heap that an entry of a state belongs to.
func (s *shard) heapOf(state cache.State) *evictHeap {
	if state == cache.Live {
		return &s.live
	}
	return &s.dead
}

// before orders two slots by rank. Stamps of two writers may have one time:
// the smaller writer's is first then, so that all replicas evict alike.
func (s *shard) before(a uint32, rank uint64, b uint32, than uint64) bool {
	return rank < than || (rank == than && s.writerBefore(a, b))
}

func (s *shard) writerBefore(a, b uint32) bool {
	return s.at(a).OrderStamp().Node < s.at(b).OrderStamp().Node
}

// setHeapSlot puts a slot at a place of the heap.
func (s *shard) setHeapSlot(h *evictHeap, i int, slot uint32, rank uint64) {
	h.slots[i], h.ranks[i] = slot, rank
	s.pos[slot] = uint32(i)
}

func (s *shard) siftUp(h *evictHeap, i int) {
	slot, rank := h.slots[i], h.ranks[i]
	for i > 0 {
		parent := (i - 1) / 2
		if !s.before(slot, rank, h.slots[parent], h.ranks[parent]) {
			break
		}
		s.setHeapSlot(h, i, h.slots[parent], h.ranks[parent])
		i = parent
	}
	s.setHeapSlot(h, i, slot, rank)
}

// siftDown moves the hole to a leaf and sifts up from there: the entry is mostly among the newest, so
// that saves a comparison at each level.
func (s *shard) siftDown(h *evictHeap, i int) {
	slots, ranks := h.slots, h.ranks
	slot, rank := slots[i], ranks[i]
	for c := 2*i + 1; c < len(ranks); i, c = c, 2*c+1 {
		if c+1 < len(ranks) {
			_, right := bits.Sub64(ranks[c+1], ranks[c], 0) // a branch would be mispredicted
			if ranks[c] == ranks[c+1] && s.writerBefore(slots[c+1], slots[c]) {
				right = 1
			}
			c += int(right)
		}
		moved := slots[c]
		slots[i], ranks[i] = moved, ranks[c]
		s.pos[moved] = uint32(i)
	}
	slots[i], ranks[i] = slot, rank
	s.siftUp(h, i)
}

// rankAll builds the heaps. They take 16 bytes an entry, so they wait for the first eviction.
func (s *shard) rankAll(p Policy) {
	s.ranked, s.pos = true, slices.Repeat([]uint32{unranked}, int(s.used))
	for slot := range s.used {
		if e := s.at(slot); !e.free() && (p != ByFrequency || !isLive(e.state)) {
			s.push(s.heapOf(e.state), slot, s.order(p, e))
		}
	}
}

// ranksEarly reports whether the heaps are needed before that: entries do not hold their order of
// arrival, which FIFO and the window of W-TinyLFU go by.
func (t *Table) ranksEarly() bool {
	if t.policy == ByFrequency {
		return t.maxObjects >= 0 && t.elements.Load() >= int64(t.maxObjects/8*7)
	}
	return t.policy == ByArrival
}

// rank puts an entry into the heap of its state.
func (s *shard) rank(p Policy, e *Entry, slot uint32) {
	if !isLive(e.state) {
		s.valueless++
	}
	if p == ByFrequency && isLive(e.state) {
		s.admit(e, slot)
	} else if s.ranked {
		s.push(s.heapOf(e.state), slot, s.order(p, e))
	}
}

func (s *shard) push(h *evictHeap, slot uint32, rank uint64) {
	h.slots, h.ranks = append(h.slots, slot), append(h.ranks, rank)
	s.siftUp(h, len(h.slots)-1)
	h.noteLeast()
}

// unrank takes a slot out of its heap, if it is in one.
func (s *shard) unrank(h *evictHeap, slot uint32) {
	if h == &s.dead {
		s.valueless--
	}
	if !s.ranked || s.pos[slot] == unranked {
		return
	}
	pos, last := int(s.pos[slot]), len(h.slots)-1
	s.pos[slot] = unranked
	h.slots[pos], h.ranks[pos] = h.slots[last], h.ranks[last]
	h.slots, h.ranks = h.slots[:last], h.ranks[:last]
	if pos < last {
		s.siftDown(h, pos)
	}
	h.noteLeast()
}

// rerank moves an entry whose order may have fallen, or whose state was another.
func (s *shard) rerank(p Policy, e *Entry, slot uint32, was cache.State) {
	if h, old := s.heapOf(e.state), s.heapOf(was); old != h {
		s.unrank(old, slot)
		s.rank(p, e, slot)
	} else if s.ranked && p != ByFrequency {
		h.ranks[s.pos[slot]] = s.order(p, e)
		s.siftDown(h, int(s.pos[slot]))
		h.noteLeast()
	}
}

// refreshHeapTop brings the top of a heap up to date.
func (s *shard) refreshHeapTop(p Policy, h *evictHeap) {
	if !s.ranked {
		s.rankAll(p)
	}
	for len(h.slots) > 0 && p != ByArrival {
		o := s.order(p, s.at(h.slots[0]))
		if o <= h.ranks[0] {
			break
		}
		h.ranks[0] = o
		s.siftDown(h, 0)
	}
	h.noteLeast()
}

func (h *evictHeap) noteLeast() {
	least := uint64(math.MaxUint64)
	if len(h.ranks) > 0 {
		least = h.ranks[0]
	}
	if h.least.Load() != least {
		h.least.Store(least)
	}
}

// evictsBefore reports whether the first of a shard's heap goes before that of another.
func (s *shard) evictsBefore(h *evictHeap, u *shard, than *evictHeap) bool {
	if len(h.slots) == 0 || len(than.slots) == 0 {
		return len(h.slots) > 0
	}
	a, b := s.at(h.slots[0]), u.at(than.slots[0])
	if h.ranks[0] != than.ranks[0] {
		return h.ranks[0] < than.ranks[0]
	}
	return a.OrderStamp().Node < b.OrderStamp().Node
}
