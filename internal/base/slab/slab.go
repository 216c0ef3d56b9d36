// SPDX-License-Identifier: Apache-2.0

// Package slab hands out memory that is used again after a reset. Work that is repeated all the time then stays in
// the processor's cache, and makes no garbage.
package slab

// A Slab has a fixed number of elements. Beyond those, and in its zero value, it allocates from the heap.
type Slab[T any] struct{ used []T }

// Of returns a Slab of so many elements.
func Of[T any](size int) Slab[T] { return Slab[T]{make([]T, 0, size)} }

// Take returns so many elements, which are zero unless Rewind has been called.
func (s *Slab[T]) Take(n int) []T {
	from := len(s.used)
	if from+n > cap(s.used) {
		return make([]T, n)
	}
	s.used = s.used[:from+n]
	return s.used[from : from+n : from+n]
}

// New returns one element.
func (s *Slab[T]) New() *T { return &s.Take(1)[0] }

// Reset ends the use of all elements.
func (s *Slab[T]) Reset() { clear(s.Rewind()) }

// Rewind is Reset that leaves the elements as they are, and returns them.
func (s *Slab[T]) Rewind() []T {
	used := s.used
	s.used = used[:0]
	return used
}
