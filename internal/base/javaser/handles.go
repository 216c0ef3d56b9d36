// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"slices"
	"sort"
)

const (
	firstHandle = 0x7e0000 // java.io.ObjectStreamConstants.baseWireHandle
	blockSize   = 1024     // handles per block of a handleTable
)

// A handleTable resolves back references. It maps handle numbers to the classes, objects, arrays,
// enum constants and strings read since the last reset.
//
// In a stream that is never reset, the table would grow without bound. So handles are grouped by
// the top-level value that introduced them. When the total cost exceeds Limits.Retained, the table
// evicts in three stages, each oldest first:
//
//  1. Drop everything except classes and strings of up to maxText bytes.
//  2. Drop strings longer than maxKey bytes, which are unlikely to be cache keys.
//  3. Drop the remaining short strings and classes.
//
// An entry that a later top-level value refers to is pinned, and is never evicted. A string or
// class is pinned alone. Anything else is pinned with its whole top-level value. In practice,
// classes, region names and keys that the application reuses are pinned early, and cached values
// are evicted.
type handleTable struct {
	// blocks holds the values, indexed by handle. A block is nil once all its values have been
	// evicted.
	blocks []*[blockSize]Value
	n      int               // number of handles assigned
	spare  *[blockSize]Value // an empty block for reuse, or nil

	values []handleSpan // the top-level values still in blocks, oldest first
	// shortStrings holds, by handle, the classes and short strings that remain of evicted top-level
	// values.
	shortStrings map[int]Value
	shortOrder   []int         // handles of shortStrings, oldest first; some may have been pinned since
	pins         map[int]Value // entries that are never evicted, by handle
	keptCost     int           // estimated bytes held by values and shortStrings
	pinnedCost   int           // estimated bytes held by pins
	start        int           // first handle of the top-level value being read
}

// A handleSpan is the range of handles that one top-level value introduced.
type handleSpan struct {
	first, end int
	cost       int
	// stripped is true if the span's values have been evicted, except for classes and strings of up
	// to maxText bytes.
	stripped bool
}

const (
	costPin        = 80 // bytes per entry of the shortStrings and pins maps
	costHandleSlot = 16 // bytes per slot of a block, whether in use or not
	// maxText is the longest string, in bytes, that survives the first stage of eviction (see
	// handleTable).
	maxText = 1 << 10
	// maxKey is the longest string, in bytes, that survives the second stage of eviction, because
	// it may be a cache key.
	maxKey = 64
)

func (h *handleTable) add(v Value) {
	if h.n%blockSize == 0 {
		b := h.spare
		if h.spare = nil; b == nil {
			b = new([blockSize]Value)
		}
		h.blocks = append(h.blocks, b)
	}
	h.blocks[h.n/blockSize][h.n%blockSize] = v
	h.n++
}

// set replaces the value of a handle that has already been assigned.
func (h *handleTable) set(i int, v Value) { h.blocks[i/blockSize][i%blockSize] = v }

// get returns the value of handle i, or nil if it has been evicted. known is false if the handle
// was never assigned. If the handle belongs to an earlier top-level value, get protects it from
// eviction, because it is likely to be used again.
func (h *handleTable) get(i int) (v Value, known bool) {
	if i < 0 || i >= h.n {
		return nil, false
	}
	if i < h.start {
		if v, ok := h.pins[i]; ok {
			return v, true
		}
		if v, ok := h.shortStrings[i]; ok {
			h.pin(i, v)
			return v, true
		}
	}
	if b := h.blocks[i/blockSize]; b != nil {
		v = b[i%blockSize]
	}
	if v != nil && i < h.start {
		h.pin(i, v)
	}
	return v, true
}

// pin protects v, the value of handle i, from eviction. Unless v is a string or class, it pins the
// whole top-level value, because v may refer to other parts of it.
func (h *handleTable) pin(i int, v Value) {
	if h.pins == nil {
		h.pins = map[int]Value{}
	}
	if cost, ok := standaloneCost(v); ok {
		h.pins[i] = v
		h.pinnedCost += cost + costPin
		h.dropShortString(i)
		return
	}
	at := sort.Search(len(h.values), func(k int) bool { return h.values[k].end > i })
	if at == len(h.values) {
		return
	}
	s := h.values[at]
	for k := s.first; k < s.end; k++ {
		if w := h.blocks[k/blockSize][k%blockSize]; w != nil {
			h.pins[k] = w
		}
	}
	h.pinnedCost += s.cost + costPin*(s.end-s.first)
}

// standaloneCost returns the memory cost of a string or class, which can be kept without the rest
// of its top-level value. ok is false for other values.
func standaloneCost(v Value) (cost int, ok bool) {
	switch v := v.(type) {
	case *String:
		return costNode + len(v.S), true
	case *Class:
		return costNode, true
	}
	return 0, false
}

// finishValue records the end of a top-level value, given its memory cost in bytes. It evicts older
// entries if the table's total cost exceeds limit. It returns false if the pinned entries, which
// cannot be evicted, exceed limit on their own.
func (h *handleTable) finishValue(cost, limit int) bool {
	if h.n > h.start {
		cost += costHandleSlot * (h.n - h.start)
		h.values = append(h.values, handleSpan{first: h.start, end: h.n, cost: cost})
		h.keptCost += cost
		h.start = h.n
	}
	if h.keptCost+h.pinnedCost <= limit {
		return true
	}
	// Evict down to three quarters of the limit, so that eviction does not run for every value. The
	// three stages follow, as described at handleTable.
	enough := max(0, limit/4*3-h.pinnedCost)
	for i := 0; i < len(h.values)-1 && h.keptCost > enough; i++ {
		if s := &h.values[i]; !s.stripped {
			h.keptCost -= s.cost
			h.strip(s)
			h.keptCost += s.cost
		}
	}
	h.evictOldest(enough)
	for len(h.shortOrder) > 0 && h.keptCost > enough {
		h.dropShortString(h.shortOrder[0])
		h.shortOrder = h.shortOrder[1:]
	}
	return h.pinnedCost <= limit
}

// strip forgets everything in a span except its classes and its strings of up to maxText bytes.
func (h *handleTable) strip(s *handleSpan) {
	s.stripped, s.cost = true, costHandleSlot*(s.end-s.first)
	for i := s.first; i < s.end; i++ {
		seat := &h.blocks[i/blockSize][i%blockSize]
		if cost, ok := standaloneCost(*seat); ok && cost <= costNode+maxText {
			s.cost += cost
		} else {
			*seat = nil
		}
	}
}

// evictOldest removes the oldest top-level values until keptCost has dropped to the given target.
// It never removes the newest value. The classes of a removed value, and its strings of up to
// maxKey bytes, move to shortStrings.
func (h *handleTable) evictOldest(enough int) {
	gone := 0
	for ; gone < len(h.values)-1 && h.keptCost > enough; gone++ {
		s := h.values[gone]
		h.keptCost -= s.cost
		for i := s.first; i < s.end; i++ {
			var v Value
			if b := h.blocks[i/blockSize]; b != nil {
				v = b[i%blockSize]
			}
			if cost, ok := standaloneCost(v); ok && cost <= costNode+maxKey && h.pins[i] == nil {
				if h.shortStrings == nil {
					h.shortStrings = map[int]Value{}
				}
				h.shortStrings[i], h.shortOrder = v, append(h.shortOrder, i)
				h.keptCost += cost + costPin
			}
		}
		h.forget(s)
	}
	h.values = slices.Delete(h.values, 0, gone)
}

// dropShortString removes handle i from shortStrings, if it is there.
func (h *handleTable) dropShortString(i int) {
	if v, ok := h.shortStrings[i]; ok {
		cost, _ := standaloneCost(v)
		delete(h.shortStrings, i)
		h.keptCost -= cost + costPin
	}
}

// forget clears the handles of a span, and frees the blocks that become empty.
func (h *handleTable) forget(s handleSpan) {
	for i := s.first; i < s.end; i++ {
		if b := h.blocks[i/blockSize]; b != nil {
			b[i%blockSize] = nil
		}
	}
	for b := s.first / blockSize; b <= (s.end-1)/blockSize && (b+1)*blockSize <= h.n; b++ {
		if h.blocks[b] != nil && *h.blocks[b] == ([blockSize]Value{}) {
			h.blocks[b] = nil
		}
	}
}

// reset forgets all handles. It keeps the first block for reuse.
func (h *handleTable) reset() {
	var first *[blockSize]Value
	if len(h.blocks) > 0 && h.blocks[0] != nil {
		first = h.blocks[0]
		clear(first[:min(h.n, blockSize)])
	}
	clear(h.blocks)
	clear(h.values)
	*h = handleTable{blocks: h.blocks[:0], values: h.values[:0], spare: first}
}
