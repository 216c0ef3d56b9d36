// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"math/bits"
	"slices"
	"sync/atomic"

	"lateral/internal/base/cache"
)

// Each shard keeps its eviction order in a min-heap that is updated lazily. An entry's sort key
// (its stamp or last access) normally only grows, so the rank stored in the heap is a lower bound
// of the true key. Reads and updates therefore need not touch the heap, unless the entry's writer
// changes, because the writer breaks ties. To find the minimum, the top entry's rank is refreshed
// and sifted down repeatedly until the same entry stays on top. No other entry can be smaller then.

// A Policy determines the order in which a table evicts at its own bounds.
type Policy uint8

const (
	ByStamp Policy = iota // oldest version first; used by all replicated regions
	// ByArrival is first in, first out (JCS: FIFO). Overwriting a key counts as a new arrival.
	ByArrival
	ByAccess    // least recently used first (JCS: LRU)
	ByMRU       // most recently read first (JCS: MRU)
	ByFrequency // least frequently used first (W-TinyLFU); see evict_tinylfu.go
)

// order returns the entry's current sort key under the policy; the smallest is evicted first. For
// ByArrival the result is valid only right after a put.
func (p Policy) order(e *Entry) uint64 {
	switch p {
	case ByArrival, ByAccess:
		return atomic.LoadUint64(&e.accessed)
	case ByMRU:
		// In JCS's MRUMemoryCache, a put moves an element to the front of a list, a read moves it
		// to the end, and eviction takes from the end. A read thus lowers the sort key, so
		// Table.touch updates the heap immediately for this policy.
		a := atomic.LoadUint64(&e.accessed)
		if e.mark {
			return math.MaxInt64 - a
		}
		return 1<<63 | a
	}
	if from := e.ttl().from; isLive(e.state) && from > cache.OwnLife && e.Hidden() == nil { // renewing the TTL counts as a use
		return max(e.time, from)
	}
	return e.OrderStamp().Time
}

// An evictHeap holds the eviction order of a shard's elements, or of its tombstones. The two have
// separate heaps and bounds, so that removing a key never evicts an element.
type evictHeap struct {
	slots []uint32 // slots[0] is evicted next
	// ranks[i] is the sort key of slots[i] when it was last computed, which is a lower bound on the
	// current key.
	ranks []uint64
	least atomic.Uint64 // ranks[0], for choosing among shards; MaxUint64 if empty, 0 before the heap is built
}

// unranked is the value of shard.pos for a slot that is in neither heap.
const unranked = math.MaxUint32

// heapOf returns the heap for entries in the given state.
func (s *shard) heapOf(state cache.State) *evictHeap {
	if state == cache.Live {
		return &s.live
	}
	return &s.dead
}

// before reports whether slot a is evicted before slot b, given their ranks. Ranks can be equal,
// because stamps from two writers can have the same time. The smaller writer ID then goes first, so
// that all replicas evict in the same order.
func (s *shard) before(a uint32, rankA uint64, b uint32, rankB uint64) bool {
	return rankA < rankB || (rankA == rankB && s.writerBefore(a, b))
}

func (s *shard) writerBefore(a, b uint32) bool {
	return s.at(a).OrderStamp().Node < s.at(b).OrderStamp().Node
}

// setHeapSlot stores slot and its rank at position i of the heap.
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

// siftDown restores the heap order for position i. It moves the hole all the way down to a leaf and
// then sifts the entry up. The entry is usually among the newest, so this saves one comparison per
// level.
func (s *shard) siftDown(h *evictHeap, i int) {
	slots, ranks := h.slots, h.ranks
	slot, rank := slots[i], ranks[i]
	for c := 2*i + 1; c < len(ranks); i, c = c, 2*c+1 {
		if c+1 < len(ranks) {
			_, right := bits.Sub64(ranks[c+1], ranks[c], 0) // branch-free comparison; a branch would often be mispredicted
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

// buildHeaps builds the heaps of the shards that have none. The heaps take 16 bytes per entry, so they
// are normally not built until the first eviction. The caller must hold t.evicting.
func (t *Table) buildHeaps() {
	for i := range t.shards {
		// Avoid locking every shard for each eviction. An empty heap publishes MaxUint64, so 0 nearly
		// always means that there is no heap.
		if s := &t.shards[i]; s.live.least.Load() == 0 {
			s.mu.Lock()
			if !s.ranked {
				s.rankInSteps(t.policy, s.yield)
			}
			s.mu.Unlock()
		}
	}
}

// rankAll builds the shard's heaps without releasing the lock. It is for shards with few entries to
// rank: those that were empty a moment ago, and those under ByFrequency.
func (s *shard) rankAll(p Policy) { s.rankInSteps(p, func() {}) }

// rankInSteps builds the shard's heaps, and calls pause after each walkSlots slots. pause may release
// the write lock. Writers then rank the entries that they insert, but nobody may choose a victim.
func (s *shard) rankInSteps(p Policy, pause func()) {
	s.ranked, s.pos = true, slices.Repeat([]uint32{unranked}, int(s.used))
	if p != ByFrequency || s.valueless > 0 { // under ByFrequency, only new elements enter the heap
		s.ranking = true
		s.activePasses.Add(1)
		for slot := uint32(0); s.ranking && slot < s.used; slot++ { // clear resets s.ranking
			if e := s.at(slot); !e.free() && s.pos[slot] == unranked && (p != ByFrequency || !isLive(e.state)) {
				s.push(s.heapOf(e.state), slot, s.order(p, e))
			}
			if slot%walkSlots == walkSlots-1 {
				pause()
			}
		}
		s.activePasses.Add(-1)
		s.ranking = false
	}
	if s.ranked {
		s.live.noteLeast()
		s.dead.noteLeast()
	}
}

// ranksEarly reports whether the heaps must be built before the first eviction. FIFO and the
// W-TinyLFU window depend on arrival order, which cannot be reconstructed from the entries.
func (t *Table) ranksEarly() bool {
	if t.policy == ByFrequency {
		return t.maxObjects >= 0 && t.elements.Load() >= int64(t.maxObjects/8*7)
	}
	return t.policy == ByArrival
}

// rank adds a new entry to the eviction heap for its state.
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

// unrank removes slot from the heap h, if the slot is in a heap.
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

// rerank repositions an entry whose sort key may have decreased. If the entry has changed between
// live and not live since it had oldState, rerank moves it to the other heap.
func (s *shard) rerank(p Policy, e *Entry, slot uint32, oldState cache.State) {
	if h, old := s.heapOf(e.state), s.heapOf(oldState); old != h {
		s.unrank(old, slot)
		s.rank(p, e, slot)
	} else if s.ranked && p != ByFrequency && s.pos[slot] != unranked {
		h.ranks[s.pos[slot]] = s.order(p, e)
		s.siftDown(h, int(s.pos[slot]))
		h.noteLeast()
	}
}

// refreshHeapTop updates up to maxRefreshes stale ranks at the top of h, and reports whether the top
// entry is the true minimum.
func (s *shard) refreshHeapTop(p Policy, h *evictHeap, maxRefreshes int) (settled bool) {
	if !s.ranked {
		s.rankAll(p)
	}
	defer h.noteLeast()
	for ; len(h.slots) > 0 && p != ByArrival; maxRefreshes-- {
		o := s.order(p, s.at(h.slots[0]))
		if o <= h.ranks[0] {
			break
		}
		if maxRefreshes == 0 {
			return false
		}
		h.ranks[0] = o
		s.siftDown(h, 0)
	}
	return true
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

// evictsBefore reports whether the top of heap h in shard s should be evicted before the top of
// otherHeap in shard u.
func (s *shard) evictsBefore(h *evictHeap, u *shard, otherHeap *evictHeap) bool {
	if len(h.slots) == 0 || len(otherHeap.slots) == 0 {
		return len(h.slots) > 0
	}
	a, b := s.at(h.slots[0]), u.at(otherHeap.slots[0])
	if h.ranks[0] != otherHeap.ranks[0] {
		return h.ranks[0] < otherHeap.ranks[0]
	}
	return a.OrderStamp().Node < b.OrderStamp().Node
}
