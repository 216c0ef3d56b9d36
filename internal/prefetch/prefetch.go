// SPDX-License-Identifier: Apache-2.0

// Package prefetch lets the cache misses of several lookups overlap.
package prefetch

import "unsafe"

const lineBytes = 64

// Slice is Line for all elements.
func Slice[T any](s []T) {
	from := uintptr(unsafe.Pointer(unsafe.SliceData(s)))
	for p, end := from&^(lineBytes-1), from+uintptr(len(s))*unsafe.Sizeof(s[0]); p < end; p += lineBytes {
		Line(p)
	}
}
