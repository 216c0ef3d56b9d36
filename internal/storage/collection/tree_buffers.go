// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"
	"sync"

	"lateral/internal/base/borrow"
)

// Leaves are allocated without spare capacity, so a growing leaf passes through every size class
// before it splits. Building a large hash or set would leave ten times its size as garbage, and in
// a full cache each garbage collection has to visit all keys. To avoid that, leaves reuse the
// buffers that other leaves have outgrown.

const (
	// minSpare and maxSpare are the smallest and largest buffer sizes that are pooled. The leaves
	// of a large hash or set grow within this range.
	minSpare, maxSpare = 512, 4864
	// classStep is a common divisor of the runtime's size classes between minSpare and maxSpare.
	classStep = 64
	// sparesPerClass limits the whole pool to about a megabyte.
	sparesPerClass = 24
)

// A spareClass is a pool of empty buffers that have the same capacity.
type spareClass struct {
	capacity int

	mu      sync.Mutex // guards buffers; no other lock is taken under it
	buffers [][]byte
}

// spareClasses maps a size, rounded up to units of classStep, to the pool for that size.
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

// allocate returns an empty buffer whose capacity is size rounded up to a heap size class. It takes
// the buffer from the pool if possible.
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

// recyclable returns the buffer of the cursor's leaf if it may be pooled later, and nil otherwise.
// No reader has seen the buffer, because the cursor owns the leaf. Leaves of lists and streams are
// excluded because they are allocated at full size, and a root leaf because it may share memory
// with its key.
func (c *treeCursor) recyclable(t *tree) []byte {
	if c.depth == 0 || c.leaf.reused || t.order.numbered() {
		return nil
	}
	return c.leaf.data
}

// recycle returns b, a result of recyclable, to the pool if a change has moved the leaf to another
// buffer.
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
