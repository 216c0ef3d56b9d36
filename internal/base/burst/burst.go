// SPDX-License-Identifier: Apache-2.0

// Package burst frees a reused buffer at its next use after the load that made it grow.
package burst

import "time"

// keptFor bridges the pauses within a load, during which each new buffer would be garbage.
const keptFor = time.Second

// A Trimmer belongs to one buffer. The zero value is ready.
type Trimmer[T any] struct {
	neededAt time.Time
}

// Reuse takes a buffer with the length of its last use, and returns it empty. It returns nil instead if the capacity
// exceeds keptCap, and no use within keptFor has filled more than a quarter.
func (t *Trimmer[T]) Reuse(buffer []T, keptCap int) []T {
	switch {
	case cap(buffer) <= keptCap:
	case len(buffer) > cap(buffer)/4:
		t.neededAt = time.Now()
	case time.Since(t.neededAt) > keptFor:
		return nil
	}
	return buffer[:0]
}
