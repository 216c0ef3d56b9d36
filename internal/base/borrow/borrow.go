// SPDX-License-Identifier: Apache-2.0

// Package borrow checks the use of borrowed memory, and copies what is to be kept (copy.go).
//
// The fast paths lend strings that alias a buffer: the arguments of a request, or a value that the
// next write overwrites. The type string does not show that. Under the race detector, memory is
// therefore overwritten as soon as the loan ends, so that code which keeps such a string returns
// wrong bytes in every test, and not only when the buffer happens to be reused. Other builds
// compile these calls to nothing.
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

// Lend returns the string that a callback gets in place of s, which its owner goes on using. The
// caller passes it to Revoke when the callback has returned. A checking build lends a copy.
func Lend(s string) string {
	if !Checked {
		return s
	}
	return String(bytes.Clone([]byte(s)))
}

// Revoke ends the loan of a result of Lend.
func Revoke(lent string) {
	if Checked {
		Release(unsafe.Slice(unsafe.StringData(lent), len(lent)))
	}
}

// Release ends the loan of a buffer. Its owner must not need the contents again.
func Release(b []byte) {
	if !Checked {
		return
	}
	for i := range b {
		b[i] = Poison
	}
}
