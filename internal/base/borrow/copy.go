// SPDX-License-Identifier: Apache-2.0

package borrow

import (
	"runtime"
	"strings"
)

// The runtime cannot interrupt a copy. If a collection begins during one of hundreds of megabytes, all goroutines
// wait for its end, and heartbeats with them. These functions copy a value of any size in steps.
const step = 1 << 20

// Copy is the builtin, for a destination that has room and does not begin within the source.
func Copy(to []byte, from string) {
	for len(from) > step {
		copy(to, from[:step])
		to, from = to[step:], from[step:]
		runtime.Gosched()
	}
	copy(to, from)
}

// Append is the builtin.
func Append(b []byte, s string) []byte {
	if len(s) > step {
		return appendLong(b, s)
	}
	return append(b, s...)
}

func appendLong(b []byte, s string) []byte {
	const trailer = 4 << 10 // what follows a value must not move it again
	at, end := len(b), len(b)+len(s)
	if end > cap(b) {
		b = Append(make([]byte, 0, end+at/4+trailer), String(b))
	}
	Copy(b[at:end], s)
	return b[:end]
}

// Join returns a copy of a short text and a value in one string, which shares no memory with them.
func Join(head, value string) string {
	switch {
	case len(value) > step:
		return String(appendLong(append(make([]byte, 0, len(head)+len(value)), head...), value))
	case head == "" || value == "": // + would return the other
		return strings.Clone(head + value)
	}
	return head + value // unlike make, this does not clear the memory first
}

// Keep is string(b).
func Keep(b []byte) string { return Join("", String(b)) }
