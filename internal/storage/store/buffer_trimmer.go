// SPDX-License-Identifier: Apache-2.0

package store

import "time"

// This file releases a reusable buffer that grew during a burst of load, at its first use after the burst.

// oversizedKeptFor is how long an oversized buffer is kept after it was last needed. It covers the pauses
// within a burst, after each of which a new buffer would otherwise be allocated.
const oversizedKeptFor = time.Second

// A BufferTrimmer decides when to release one buffer. The zero value is ready to use.
type BufferTrimmer[T any] struct {
	neededAt time.Time
}

// Reuse returns the buffer emptied for its next use, or nil if it should be released. A buffer is
// released if its capacity exceeds keptCap and no use in the last second has filled more than a
// quarter of it. The buffer must still have the length from its last use.
func (t *BufferTrimmer[T]) Reuse(buffer []T, keptCap int) []T {
	switch {
	case cap(buffer) <= keptCap:
	case len(buffer) > cap(buffer)/4:
		t.neededAt = time.Now()
	case time.Since(t.neededAt) > oversizedKeptFor:
		return nil
	}
	return buffer[:0]
}
