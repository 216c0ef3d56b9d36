// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"
	"sync"

	"lateral/internal/base/borrow"
)

// A leaf has no room to spare, so it passes through every size class between two splits. That would leave ten times the
// size of a large hash or set as garbage, and each collection of a full cache visits all keys. So a leaf takes the
// buffer that another has outgrown.

const (
	// minSpare and maxSpare are the size classes between which the leaves of such a collection grow.
	minSpare, maxSpare = 512, 4864
	// classStep divides all of those classes.
	classStep = 64
	// sparesPerClass bounds them all to about a megabyte.
	sparesPerClass = 24
)

// A spareClass has empty buffers of one capacity.
type spareClass struct {
	capacity int

	mu      sync.Mutex // guards buffers; no other lock is taken under it
	buffers [][]byte
}

// spareClasses has the class of a size, by the number of steps that hold it.
var spareClasses = func() (all [maxSpare/classStep + 1]*spareClass) {
	class := new(spareClass)
	for size := minSpare; size <= maxSpare; size += classStep {
		if size > class.capacity {
			class = &spareClass{capacity: cap(newBuffer(size))}
		}
		all[size/classStep] = class
	}
	return all
}()

func spareClassOf(size int) *spareClass {
	if size < minSpare || size > maxSpare {
		return nil
	}
	return spareClasses[(size+classStep-1)/classStep]
}

func newBuffer(size int) []byte { return slices.Grow([]byte(nil), size) }

// allocate returns an empty buffer with the capacity of a size's class in the heap.
func allocate(size int) (b []byte) {
	if class := spareClassOf(size); class != nil {
		b = class.take()
	}
	if b == nil {
		return newBuffer(size)
	}
	return b
}

func (c *spareClass) take() (b []byte) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if last := len(c.buffers) - 1; last >= 0 {
		b, c.buffers[last] = c.buffers[last], nil
		c.buffers = c.buffers[:last]
	}
	return b
}

// recyclable returns the buffer of the cursor's leaf, or nil. No reader has seen it, since the leaf is owned. The leaves
// of a queue are allocated whole, and a root may be in the memory of its key.
func (c *treeCursor) recyclable(t *tree) []byte {
	if c.depth == 0 || c.leaf.reused || t.order.numbered() {
		return nil
	}
	return c.leaf.data
}

// recycle allows the reuse of a result of recyclable, if a change has moved the leaf out of it.
func (c *treeCursor) recycle(b []byte) {
	class := spareClassOf(cap(b))
	if class == nil || cap(b) != class.capacity || cap(c.leaf.data) == cap(b) {
		return
	}
	borrow.Release(b[:cap(b)])
	class.mu.Lock()
	defer class.mu.Unlock()
	if len(class.buffers) < sparesPerClass {
		class.buffers = append(class.buffers, b[:0])
	}
}
