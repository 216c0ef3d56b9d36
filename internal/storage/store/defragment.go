// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"runtime"
	"slices"
	"unsafe"

	"lateral/internal/base/borrow"
)

// Go never moves an object, and a span of pages serves one size class until its last object is gone. So when
// the sizes of values change, the old ones leave gaps that the new ones cannot use. A defragmentation finds
// the sparse spans by the addresses of the values, and copies these into the gaps of denser ones.
//
// It only allocates and copies. If the runtime lays its heap out differently, it gains less and harms nothing.

// A span is identified by its first page and its size class.
type span uint64

func (s span) class() uint16 { return uint16(s) }

// spanOf returns the span of an object and its place in that. Only the first object begins at a page.
func spanOf(object unsafe.Pointer, class int64) (_ span, place int32) {
	const longest = 10 * pageSize
	address, size := uintptr(object), uintptr(class)
	for offset := address % pageSize; offset < longest; offset += pageSize {
		if offset%size == 0 {
			return span((address-offset)/pageSize)<<16 | span(class), int32(offset / size)
		}
	}
	return 0, 0
}

// tinySize is the size up to which the runtime combines objects.
const tinySize = 8

// movable returns the memory of key and value, or nil if that is not worth moving.
func (e *Entry) movable() []byte {
	switch {
	case e.extra == nil && packedSize(e.head.Load()) > tinySize:
		return unsafe.Slice((*byte)(unsafe.Pointer(e.head)), packedSize(e.head.Load()))
	case e.extra != nil && e.extra.object == nil && e.dataLen() > MaxPrivate && e.dataLen() <= largestClass:
		return unsafe.Slice(unsafe.StringData(e.extra.data), e.dataLen())
	}
	return nil
}

type defragmentation struct {
	values   map[span]int32
	capacity [len(sizeClasses)]int32 // of a span, by class / 8
	sparse   map[span]bool           // those to be emptied
	plugs    []*byte                 // keep the allocator from offering their gaps again
	growth   int64                   // bytes that may still go to new spans; no span is freed before the end
}

// Defragment moves values so that the next collection frees spans, and returns the bytes of these. It makes
// two passes over all keys, and lets writers in often.
func (b *Budget) Defragment() (freed int64) {
	if b.Limited() {
		b.reweigh() // it compacts the shards, also before housekeeping has begun
	}
	d := defragmentation{values: map[span]int32{}, sparse: map[span]bool{}}
	b.eachMovable(d.count)
	const bytesPerPlug, growthPart = 1 << 10, 64
	size := max(b.used.Load(), b.limit.Load(), 64<<20)
	d.growth = size / growthPart
	freed = d.choose(size / bytesPerPlug)
	if freed > 0 {
		b.eachMovable(d.move)
	}
	runtime.KeepAlive(d.plugs)
	return freed
}

// A mover returns a copy that is to replace some memory, or nil.
type mover func(memory []byte) (to []byte)

func (b *Budget) eachMovable(visit mover) {
	for _, t := range *b.tables.Load() {
		for i := range t.shards {
			b.eachMovableIn(&t.shards[i], visit)
		}
	}
}

func (b *Budget) eachMovableIn(s *shard, visit mover) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var slot uint32
	var leaf int
	for steps := 1; slot < s.used && s.byTime == nil; steps++ { // that index would keep the old memory
		s.prefetchAhead(slot)
		switch e := s.at(slot); {
		case e.free():
			leaf = 0
		case e.members() == nil || b.pins.Load() > 0: // a pinned leaf would exist twice
			e.visitBytes(visit)
			leaf = 0
		default:
			leaf = b.visitLeaf(e, leaf, visit)
		}
		if leaf == 0 {
			slot++
		}
		if steps%walkSlots == 0 {
			s.yield()
		}
	}
}

func (e *Entry) visitBytes(visit mover) {
	memory := e.movable()
	if memory == nil {
		return
	}
	to := visit(memory)
	switch {
	case to == nil:
	case e.extra == nil:
		e.head = (*header)(unsafe.Pointer(&to[0]))
	default:
		e.extra.data = borrow.String(to)
	}
}

// visitLeaf returns the position of the next one, or 0.
func (b *Budget) visitLeaf(e *Entry, position int, visit mover) (next int) {
	memory, next := e.members().Leaf(position)
	if len(memory) <= tinySize || len(memory) > largestClass {
		return next
	}
	to := visit(memory)
	if to == nil {
		return next
	}
	thawed := b.freeze.evictions.TryRLock() // a transaction reads collections without the shard's lock
	if thawed {
		e.ownMembers().MoveLeaf(position, to)
		b.freeze.evictions.RUnlock()
	}
	return next
}

func (d *defragmentation) count(memory []byte) []byte {
	if s, place := spanOf(unsafe.Pointer(&memory[0]), allocated(len(memory))); s != 0 {
		d.values[s]++
		d.capacity[s.class()/8] = max(d.capacity[s.class()/8], place+1)
	}
	return nil
}

// choose takes the sparsest spans whose values fit into the others of their class, up to a number of gaps.
func (d *defragmentation) choose(mostGaps int64) (bytes int64) {
	capacity := func(s span) int32 { return d.capacity[s.class()/8] }
	surplus := map[uint16]float64{} // objects
	for s, n := range d.values {
		// A class that is in use needs some gaps for the garbage between two collections.
		surplus[s.class()] += float64(capacity(s)) - float64(n)*17/16
	}
	type candidate struct {
		span
		values int32
	}
	var candidates []candidate
	for s, n := range d.values {
		if n < capacity(s) && surplus[s.class()] > 0 {
			candidates = append(candidates, candidate{s, n})
		}
	}
	slices.SortFunc(candidates, func(a, b candidate) int { return cmp.Compare(a.values*capacity(b.span), b.values*capacity(a.span)) })
	var gaps int64
	for _, c := range candidates {
		if objects := capacity(c.span); gaps < mostGaps && surplus[c.class()] >= float64(objects) {
			surplus[c.class()] -= float64(objects)
			d.sparse[c.span] = true
			gaps += int64(objects - c.values)
			bytes += int64(objects) * int64(c.class())
		}
	}
	return bytes
}

func spanOfBytes(memory []byte) span {
	s, _ := spanOf(unsafe.Pointer(&memory[0]), allocated(len(memory)))
	return s
}

func (d *defragmentation) move(memory []byte) []byte {
	if d.growth <= 0 || !d.sparse[spanOfBytes(memory)] {
		return nil
	}
	const mostTries = 4096 // bounds the time under the lock
	for range mostTries {
		to := make([]byte, len(memory), allocated(len(memory)))
		target := spanOfBytes(to)
		if d.sparse[target] {
			d.plugs = append(d.plugs, &to[0])
			continue
		}
		if d.values[target] == 0 {
			d.growth -= int64(cap(to))
		}
		copy(to, memory)
		return to
	}
	return nil
}
