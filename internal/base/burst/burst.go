// SPDX-License-Identifier: Apache-2.0

// Package burst frees a reused buffer once the load that made it grow has ended.
package burst

import "time"

// keptFor bridges the pauses within a load, during which each new buffer would be garbage.
const keptFor = time.Second

// A Trimmer belongs to one buffer, or to several that take turns. The zero value is ready.
type Trimmer[T any] struct {
	neededAt time.Time
}

// Reuse takes a buffer with the length of its last use, and returns it empty. It returns nil instead if the buffer has
// room for more than small elements, and most of that has not been needed lately.
func (t *Trimmer[T]) Reuse(buffer []T, small int) []T {
	switch {
	case cap(buffer) <= small:
	case len(buffer) > cap(buffer)/4:
		t.neededAt = time.Now()
	case time.Since(t.neededAt) > keptFor:
		return nil
	}
	return buffer[:0]
}
