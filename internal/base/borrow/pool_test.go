// SPDX-License-Identifier: Apache-2.0

package borrow

import "testing"

func TestTakeReturnsEnoughCapacity(t *testing.T) {
	for size := 0; size < 2*MaxPooled; size += 1 + size/7 {
		Return(make([]byte, size))
		Return(make([]byte, 2*size)[size:])
		b := Take(size)
		if len(b) != 0 || cap(b) < size || cap(b) > max(2*size, 1<<minPooledBits) {
			t.Fatalf("Take(%d) has length %d and capacity %d, want an empty buffer that is large enough but not oversized", size, len(b), cap(b))
		}
		Return(append(b, make([]byte, size)...))
	}
}
