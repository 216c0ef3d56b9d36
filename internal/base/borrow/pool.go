// SPDX-License-Identifier: Apache-2.0

package borrow

import (
	"math/bits"
	"sync"
	"unsafe"
)

// Garbage is expensive: each collection visits every key, and a full cache has little memory to
// spare between collections. The messages that carry writes between hosts therefore reuse their
// buffers. The capacities of pooled buffers are powers of two.

// MaxPooled is the capacity, in bytes, of the largest buffer that is reused.
const MaxPooled = 256 << 10

const minPooledBits, maxPooledBits = 7, 18

// pools[n] holds buffers with a capacity of 1<<n. It stores a pointer to each buffer's first byte,
// because putting a slice into an interface would allocate.
var pools [maxPooledBits + 1]sync.Pool

// Take returns an empty buffer with a capacity of at least size bytes.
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

// Return puts a buffer into the pool. Nothing else may still refer to it. Calling Return is
// optional, since an unreturned buffer is simply garbage collected.
func Return(b []byte) {
	class := bits.TrailingZeros(uint(cap(b)))
	if class < minPooledBits || class > maxPooledBits || cap(b) != 1<<class {
		return
	}
	Release(b[:cap(b)])
	pools[class].Put(unsafe.SliceData(b))
}
