// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"strings"

	"lateral/internal/base/borrow"
)

// An arena packs many short strings into shared allocations. The zero value is ready for use.
type arena struct{ chunk []byte }

const maxChunk = 4 << 10

// take returns an empty buffer with a capacity of size bytes.
func (a *arena) take(size int) []byte {
	if size > maxChunk/2 {
		return make([]byte, 0, size)
	}
	if size > cap(a.chunk)-len(a.chunk) {
		a.chunk = make([]byte, 0, min(2*cap(a.chunk)+size, maxChunk))
	}
	from := len(a.chunk)
	a.chunk = a.chunk[:from+size]
	return a.chunk[from : from : from+size]
}

// member returns a Member with copies of name and value. A long value gets its own allocation, so
// that a leaf can keep a reference to it.
func (a *arena) member(name, value string) Member {
	if len(value) > MaxMutable {
		return Member{Name: a.member(name, "").Name, Value: strings.Clone(value)}
	}
	both := view(append(append(a.take(len(name)+len(value)), name...), value...))
	return Member{Name: both[:len(name)], Value: both[len(name):]}
}

// reset makes the current chunk available for reuse, which invalidates the strings in it.
func (a *arena) reset() {
	borrow.Release(a.chunk)
	a.chunk = a.chunk[:0]
}
