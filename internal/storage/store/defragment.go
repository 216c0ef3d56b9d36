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
	census     heapCensus
	capacity   [len(sizeClasses)]int32 // of a span, by class / 8
	gapFillers []*byte                 // keep the allocator from offering their gaps again
	growth     int64                   // bytes that may still go to new spans; no span is freed before the end
}

// Defragment moves values so that the next collection frees spans, and returns the bytes of these. It makes
// two passes over all keys, and lets writers in often. Unless thorough, it leaves the gaps that writes will fill.
func (b *Budget) Defragment(thorough bool) (freed int64) {
	if b.Limited() {
		b.reweigh() // it compacts the shards, also before housekeeping has begun
	}
	b.spares.drop() // each would keep its span in use
	d := defragmentation{census: heapCensus{}}
	b.eachMovable(valueVisitor{d.countKnown, d.count})
	const bytesPerPlug, growthPart = 1 << 10, 64
	size := max(b.used.Load(), b.limit.Load(), 64<<20)
	d.growth = size / growthPart
	density := 17.0 / 16 // a class that is in use needs some gaps for the garbage between two collections
	if thorough {
		density = 257.0 / 256
	}
	freed = d.chooseSparseSpans(size/bytesPerPlug, density)
	if freed > 0 {
		b.eachMovable(valueVisitor{d.stays, d.move})
	}
	runtime.KeepAlive(d.gapFillers)
	return freed
}

// A valueVisitor is one pass over the values.
type valueVisitor struct {
	// skipByAddress reports whether it is done with a packed value by its address. Loading each would take most of the time.
	skipByAddress func(address uintptr) bool
	// replace returns a copy that is to replace some memory, or nil.
	replace func(memory []byte) (to []byte)
}

func (b *Budget) eachMovable(visit valueVisitor) {
	for _, t := range *b.tables.Load() {
		for i := range t.shards {
			b.eachMovableIn(&t.shards[i], visit)
		}
	}
}

func (b *Budget) eachMovableIn(s *shard, visit valueVisitor) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var slot uint32
	var leaf int
	for steps := 1; slot < s.used && s.byTime == nil; steps++ { // that index would keep the old memory
		switch e := s.at(slot); {
		case e.free(), e.extra == nil && visit.skipByAddress(uintptr(unsafe.Pointer(e.head))):
			leaf = 0
		case e.boxedCollection() == nil || b.pins.Load() > 0: // a pinned leaf would exist twice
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

func (e *Entry) visitBytes(visit valueVisitor) {
	memory := e.movable()
	if memory == nil {
		return
	}
	to := visit.replace(memory)
	switch {
	case to == nil:
	case e.extra == nil:
		e.head = (*header)(unsafe.Pointer(&to[0]))
	default:
		e.extra.data = borrow.String(to)
	}
}

// visitLeaf returns the position of the next one, or 0.
func (b *Budget) visitLeaf(e *Entry, position int, visit valueVisitor) (next int) {
	memory, next := e.boxedCollection().Leaf(position)
	if len(memory) <= tinySize || len(memory) > largestClass {
		return next
	}
	to := visit.replace(memory)
	if to == nil {
		return next
	}
	thawed := b.freeze.evictions.TryRLock() // a transaction reads collections without the shard's lock
	if thawed {
		e.privateCollection().MoveLeaf(position, to)
		b.freeze.evictions.RUnlock()
	}
	return next
}

func (d *defragmentation) countKnown(address uintptr) (known bool) {
	first, offset := d.census.locate(address)
	if first == nil {
		return false
	}
	first.values++
	capacity := &d.capacity[first.class/8]
	if offset >= uintptr(*capacity)*uintptr(first.class) {
		*capacity = int32(offset/uintptr(first.class)) + 1
	}
	return true
}

func (d *defragmentation) count(memory []byte) []byte {
	s, address := spanOfBytes(memory), uintptr(unsafe.Pointer(&memory[0]))
	if s != 0 {
		d.census.addSpan(s, address)
		d.countKnown(address)
	}
	return nil
}

// chooseSparseSpans takes the sparsest spans whose values fit into the others of their class, up to a number of gaps. It leaves
// density places for each value.
func (d *defragmentation) chooseSparseSpans(mostGaps int64, density float64) (bytes int64) {
	capacity := func(p *heapPage) int32 { return d.capacity[p.class/8] }
	var surplus [len(sizeClasses)]float64 // objects, by class / 8
	for p := range d.census.spans {
		surplus[p.class/8] += float64(capacity(p)) - float64(p.values)*density
	}
	var candidates []*heapPage
	for p := range d.census.spans {
		if p.values < capacity(p) && surplus[p.class/8] > 0 {
			candidates = append(candidates, p)
		}
	}
	slices.SortFunc(candidates, func(a, b *heapPage) int { return cmp.Compare(a.values*capacity(b), b.values*capacity(a)) })
	var gaps int64
	for _, p := range candidates {
		if objects := capacity(p); gaps < mostGaps && surplus[p.class/8] >= float64(objects) {
			surplus[p.class/8] -= float64(objects)
			p.sparse = true
			gaps += int64(objects - p.values)
			bytes += int64(objects) * int64(p.class)
		}
	}
	return bytes
}

func (d *defragmentation) stays(address uintptr) bool {
	first, _ := d.census.locate(address)
	return first == nil || !first.sparse
}

func (d *defragmentation) isSparse(s heapSpan) bool {
	first := d.census.find(s)
	return first != nil && first.sparse
}

func (d *defragmentation) move(memory []byte) []byte {
	if d.growth <= 0 || !d.isSparse(spanOfBytes(memory)) {
		return nil
	}
	const mostTries = 4096 // bounds the time under the lock
	for range mostTries {
		to := make([]byte, len(memory), allocated(len(memory)))
		target := spanOfBytes(to)
		if d.isSparse(target) {
			d.gapFillers = append(d.gapFillers, &to[0])
			continue
		}
		if d.census.find(target) == nil {
			d.growth -= int64(cap(to))
		}
		copy(to, memory)
		return to
	}
	return nil
}
