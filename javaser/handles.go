// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"slices"
	"sort"
)

const (
	firstHandle = 0x7e0000 // java.io.ObjectStreamConstants.baseWireHandle
	blockSize   = 1024     // handles that are forgotten together
)

// handleTable are what a reader must be able to find again: every class, object,
// array, enum constant and string since the last reset, by number.
//
// A stream that is never reset would make them grow without end. So they are
// kept by the top-level value that brought them. When all together cost more
// than the limit, the oldest lose first all but their classes and short texts,
// then all texts but those as short as keys are, which go last. What
// something referred to later stays: a text or a class by itself, anything else
// with its whole value. In practice classes, region names and keys that the
// application holds are pinned early, and what was cached goes.
type handleTable struct {
	blocks []*[blockSize]Value // nil: all of it is forgotten
	n      int                 // handles given out
	spare  *[blockSize]Value   // an empty block

	values       []handleSpan  // what is kept, oldest first
	shortStrings map[int]Value // what is left of values that are gone: what may be a key
	shortOrder   []int         // the numbers of keys, oldest first; some may be pinned since
	pins         map[int]Value // what stays
	keptCost     int           // the cost of values and keys
	pinnedCost   int           // that of what stays
	start        int           // first handle of the value that is being read
}

// A handleSpan is the handles of one top-level value.
type handleSpan struct {
	first, end int
	cost       int
	stripped   bool // only texts and classes are left
}

const (
	costPin        = 80      // in the tables of keys and pins
	costHandleSlot = 16      // in a block, taken or not
	maxText        = 1 << 10 // of a text that outlives the rest of its value
	maxKey         = 64      // of one that outlives these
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

// set gives a handle that is given out already its value.
func (h *handleTable) set(i int, v Value) { h.blocks[i/blockSize][i%blockSize] = v }

// get finds a value; known is false for a number not given out. What is
// forgotten is nil.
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

// pin keeps v, and what it consists of.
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

// standaloneCost reports what a value costs that stands for itself.
func standaloneCost(v Value) (cost int, ok bool) {
	switch v := v.(type) {
	case *String:
		return costNode + len(v.S), true
	case *Class:
		return costNode, true
	}
	return 0, false
}

// finishValue ends a top-level value that cost so much, and makes room. It returns
// false if there is none to be had.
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

// strip leaves the texts and classes of a span.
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

// evictOldest leaves of the oldest values what may be keys, and classes, until no
// more than enough is kept.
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

// dropShortString takes a number out of the keys, if it is one.
func (h *handleTable) dropShortString(i int) {
	if v, ok := h.shortStrings[i]; ok {
		cost, _ := standaloneCost(v)
		delete(h.shortStrings, i)
		h.keptCost -= cost + costPin
	}
}

// forget lets go of a span, and of blocks of which nothing is kept.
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

// reset forgets everything but the memory of the first block.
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
