// SPDX-License-Identifier: Apache-2.0

// Package borrow detects the misuse of borrowed memory. It also copies large values without
// stalling the process (copy.go), and pools buffers (pool.go).
//
// The fast paths lend out strings that alias a buffer, such as the arguments of a request, or a
// value that the next write overwrites. The type string does not show that. Under the race
// detector, borrowed memory is therefore overwritten as soon as the loan ends. Code that keeps a
// borrowed string then returns wrong bytes in every test, and not only when the buffer happens to
// be reused. Other builds compile these calls to nothing.
package borrow

import (
	"bytes"
	"unsafe"
)

// Poison is the byte that fills memory after its loan has ended.
const Poison = 0xDB

// String returns b as a string without copying it. The string is valid until b changes.
func String(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// Bytes returns s as bytes without copying it. They must not be changed.
func Bytes(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// Lend returns the string to pass to a callback in place of s, which its owner continues to use.
// Pass the result to Revoke after the callback has returned. In builds with the race detector the
// result is a copy, and otherwise it is s.
func Lend(s string) string {
	if !Checked {
		return s
	}
	return String(bytes.Clone([]byte(s)))
}

// Revoke ends the loan of a string returned by Lend. In builds with the race detector it overwrites
// the string with Poison.
func Revoke(lent string) {
	if Checked {
		Release(unsafe.Slice(unsafe.StringData(lent), len(lent)))
	}
}

// Release ends the loan of a buffer. In builds with the race detector it overwrites the buffer with
// Poison, so the owner must not need the contents again.
func Release(b []byte) {
	if !Checked {
		return
	}
	for i := range b {
		b[i] = Poison
	}
}
