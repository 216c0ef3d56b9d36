// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"runtime"
	"slices"
	"unsafe"

	"lateral/internal/base/borrow"
)

// Go never moves heap objects, and a span of pages holds objects of one size class until its last
// object is freed. So when value sizes change, the old values leave gaps that the new values cannot
// use. Defragmentation finds sparsely used spans from the addresses of the values, and copies their
// values into the gaps of denser spans.
//
// Defragmentation only allocates and copies. If a future runtime lays out its heap differently, it
// will be less effective but still safe.

// tinySize is the largest size class whose objects the runtime's tiny allocator combines into one
// allocation.
const tinySize = 8

// movable returns the memory that holds the entry's key and value, or nil if moving it would not
// help.
func (e *Entry) movable() []byte {
	switch {
	case e.extra == nil && packedSize(e.head.Load()) > tinySize:
		return unsafe.Slice((*byte)(unsafe.Pointer(e.head)), packedSize(e.head.Load()))
	case e.extra != nil && e.extra.object == nil && len(e.extra.data) > MaxPrivate && len(e.extra.data) <= largestClass:
		return borrow.Bytes(e.extra.data)
	}
	return nil
}

// A defragmentation holds the state of one call to Defragment.
type defragmentation struct {
	census   heapCensus
	capacity [len(sizeClasses)]int32 // objects per span, indexed by size class / 8
	// gapFillers are allocations that occupy gaps in sparse spans, so that the allocator does not
	// offer those gaps again.
	gapFillers []*byte
	// growth is how many more bytes may be copied into newly allocated heap spans. It is limited
	// because the emptied spans are freed only after the defragmentation, so until then the copies
	// add to the heap.
	growth int64
	// target is an allocation outside the sparse spans for the next value of its size class, or nil.
	target []byte
}

// Defragment moves values so that the next garbage collection can free whole spans, and returns the
// size of those spans in bytes. It makes two passes over all keys, releasing the locks often.
// Unless thorough is set, it leaves some gaps for future writes to fill.
func (b *Budget) Defragment(thorough bool) (freed int64) {
	if b.Limited() {
		b.reweigh(inBackground) // compacts the shards, even if periodic maintenance has not started yet
	}
	b.spares.drop() // each spare allocation would keep its span in use
	// First pass: count the values in each span.
	var d defragmentation
	b.eachMovable(valueVisitor{d.countKnown, d.canCount, d.prepareCount, d.count})
	const bytesPerPlug, growthPart = 1 << 10, 64
	size := max(b.used.Load(), b.limit.Load(), 64<<20)
	d.growth = size / growthPart
	// A size class in active use needs some gaps for the garbage between two collections.
	density := 17.0 / 16
	if thorough {
		density = 257.0 / 256
	}
	freed = d.chooseSparseSpans(size/bytesPerPlug, density)
	// Second pass: move the values out of the chosen spans.
	if freed > 0 {
		b.eachMovable(valueVisitor{d.stays, d.canMove, d.prepareMove, d.move})
	}
	runtime.KeepAlive(d.gapFillers)
	return freed
}

// A valueVisitor holds the callbacks for one pass over all values.
type valueVisitor struct {
	// skipByAddress handles a value from its address alone if it can, and reports whether it did.
	// That avoids loading each value, which would dominate the running time.
	skipByAddress func(address uintptr) bool
	// ready reports whether replace can handle memory without allocating. If it cannot, prepare is
	// called with the shard unlocked. An allocation may have to help the garbage collector, or wait
	// for it, and the shard's clients must not wait as well.
	ready   func(memory []byte) bool
	prepare func(span heapSpan)
	// replace returns a copy to use instead of memory, or nil to leave the value where it is.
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
	prepared := false // visit.prepare has been called for the current value
	// Skip a shard that has a time index. The index points to the keys, so it would keep the old
	// copy of each moved entry alive.
	for sinceYield := 0; slot < s.used && s.byTime == nil; {
		var memory []byte
		var nextLeaf int
		e := s.at(slot)
		switch {
		case e.free(), e.extra == nil && visit.skipByAddress(uintptr(unsafe.Pointer(e.head))):
		case e.boxedCollection() == nil:
			memory = e.movable()
		// while old versions are pinned (Budget.Pin), moving a leaf could leave two copies of it
		case b.pins.Load() == 0:
			memory, nextLeaf = e.boxedCollection().Leaf(leaf)
		}
		movable := len(memory) > tinySize && len(memory) <= largestClass
		if movable && !prepared && !visit.ready(memory) {
			span := spanOfBytes(memory)
			s.mu.Unlock()
			visit.prepare(span)
			s.mu.Lock()
			prepared = true
			continue // the entry may have changed
		}
		if movable {
			b.replaceMemory(e, leaf, visit.replace(memory), s.rootsOf(slot))
		}
		prepared, leaf = false, nextLeaf
		if leaf == 0 {
			slot++
		}
		if sinceYield++; sinceYield == walkSlots {
			sinceYield = 0
			s.yieldCore()
		}
	}
}

// replaceMemory makes the entry use the copy to of its key and value or, if it holds a large
// collection, of the given leaf. It does nothing if to is nil.
func (b *Budget) replaceMemory(e *Entry, leaf int, to []byte, roots *rootSet) {
	switch {
	case to == nil:
	case e.extra == nil:
		e.setHead((*header)(unsafe.Pointer(&to[0])), allocated(len(to)), roots)
	case e.boxedCollection() == nil:
		e.extra.data = borrow.String(to)
	default:
		// Do not move the leaf while a transaction runs (see Budget.Freeze), because a transaction
		// reads collections without the shard's lock.
		thawed := b.freeze.evictions.TryRLock()
		if thawed {
			e.privateCollection().MoveLeaf(leaf, to)
			b.freeze.evictions.RUnlock()
		}
	}
}

// countKnown counts the value at address if its span is already in the census, and reports whether
// it is.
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

func (d *defragmentation) canCount(memory []byte) bool {
	return d.census.at(spanOfBytes(memory).address()) != nil
}

func (d *defragmentation) prepareCount(span heapSpan) { d.census.addArena(span.address()) }

func (d *defragmentation) count(memory []byte) []byte {
	s, address := spanOfBytes(memory), uintptr(unsafe.Pointer(&memory[0]))
	if s != 0 {
		d.census.addSpan(s, address)
		d.countKnown(address)
	}
	return nil
}

// chooseSparseSpans marks the sparsest spans whose values fit into the other spans of the same size
// class, and returns their total size in bytes. It stops once the marked spans have mostGaps gaps.
// density is the number of object slots to keep per value.
func (d *defragmentation) chooseSparseSpans(mostGaps int64, density float64) (bytes int64) {
	capacity := func(p *heapPage) int32 { return d.capacity[p.class/8] }
	var surplus [len(sizeClasses)]float64 // unneeded object slots, indexed by size class / 8
	for p := range d.census.spans {
		surplus[p.class/8] += float64(capacity(p)) - float64(p.values)*density
	}
	var candidates []*heapPage
	for p := range d.census.spans {
		if p.values < capacity(p) && surplus[p.class/8] > 0 {
			candidates = append(candidates, p)
		}
	}
	// Sort by the fraction of slots in use, emptiest first.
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

func (d *defragmentation) shouldMove(memory []byte) bool {
	return d.growth > 0 && d.isSparse(spanOfBytes(memory))
}

func (d *defragmentation) hasTargetFor(memory []byte) bool {
	return int64(len(d.target)) == allocated(len(memory))
}

func (d *defragmentation) canMove(memory []byte) bool {
	return !d.shouldMove(memory) || d.hasTargetFor(memory)
}

// prepareMove tries to allocate d.target, in the size class of span and outside the sparse spans.
func (d *defragmentation) prepareMove(span heapSpan) {
	const mostTries = 4096
	for range mostTries {
		to := make([]byte, span.class())
		target := spanOfBytes(to)
		if d.isSparse(target) {
			// The allocator returned a gap in a span that is being emptied. Keep the gap occupied
			// and try again.
			d.gapFillers = append(d.gapFillers, &to[0])
			continue
		}
		if d.census.find(target) == nil {
			d.growth -= int64(len(to))
		}
		d.target = to
		return
	}
}

// move copies memory into d.target, and returns the copy. It returns nil if the value is not in a
// sparse span, or if there is no target of its size class.
func (d *defragmentation) move(memory []byte) (to []byte) {
	if !d.isSparse(spanOfBytes(memory)) || !d.hasTargetFor(memory) {
		return nil
	}
	to, d.target = d.target[:len(memory)], nil
	copy(to, memory)
	return to
}
