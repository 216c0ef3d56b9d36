// SPDX-License-Identifier: Apache-2.0

package borrow

import (
	"math/bits"
	"sync"
	"unsafe"
)

// A collection visits every key, and a full cache has little room for garbage. So the messages that carry writes
// between hosts reuse their buffers. These have capacities that are powers of two.

// MaxPooled is the largest buffer that is reused.
const MaxPooled = 256 << 10

const minPooledBits, maxPooledBits = 7, 18

// pools have the first bytes of buffers, since a slice in an interface would be allocated.
var pools [maxPooledBits + 1]sync.Pool

// Take returns an empty buffer with room for size bytes.
func Take(size int) []byte {
	if size > MaxPooled {
		return make([]byte, 0, size)
	}
	class := max(bits.Len(uint(max(size, 1)-1)), minPooledBits)
	first, found := pools[class].Get().(*byte)
	if !found {
		return make([]byte, 0, 1<<class)
	}
	return unsafe.Slice(first, 1<<class)[:0]
}

// Return allows the reuse of a buffer to which nothing else refers. Leaving it to the collector is always right.
func Return(b []byte) {
	class := bits.TrailingZeros(uint(cap(b)))
	if class < minPooledBits || class > maxPooledBits || cap(b) != 1<<class {
		return
	}
	Release(b[:cap(b)])
	pools[class].Put(unsafe.SliceData(b))
}
