// SPDX-License-Identifier: Apache-2.0

package borrow

import (
	"runtime"
	"strings"
)

// step is the most bytes that the functions in this file copy at once. The runtime cannot preempt a
// memory copy. If a garbage collection starts during a copy of hundreds of megabytes, all
// goroutines wait for the copy to finish, including those that send heartbeats.
const step = 1 << 20

// Copy copies src into dst, yielding to the scheduler after each megabyte. dst must be large
// enough, and must not start inside src.
func Copy(dst []byte, src string) {
	for len(src) > step {
		copy(dst, src[:step])
		dst, src = dst[step:], src[step:]
		runtime.Gosched()
	}
	copy(dst, src)
}

// Append appends s to b like the builtin, but copies a large string in steps.
func Append(b []byte, s string) []byte {
	if len(s) > step {
		return appendLong(b, s)
	}
	return append(b, s...)
}

func appendLong(b []byte, s string) []byte {
	// spare capacity, so that appending a few more bytes does not copy the value again
	const trailer = 4 << 10
	at, end := len(b), len(b)+len(s)
	if end > cap(b) {
		b = Append(make([]byte, 0, end+at/4+trailer), String(b))
	}
	Copy(b[at:end], s)
	return b[:end]
}

// Join concatenates a short head and a value of any size. The result shares no memory with either.
func Join(head, value string) string {
	switch {
	case len(value) > step:
		return String(appendLong(append(make([]byte, 0, len(head)+len(value)), head...), value))
	case head == "" || value == "": // + would return the non-empty operand without copying it
		return strings.Clone(head + value)
	}
	return head + value // unlike make, this does not clear the memory first
}

// CloneString returns a copy of b as a string, and copies a large slice in steps.
func CloneString(b []byte) string { return Join("", String(b)) }
