// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"strings"

	"lateral/internal/base/borrow"
)

// IsWord reports whether an argument equals word, ignoring case.
func IsWord(arg []byte, word string) bool {
	if len(arg) != len(word) {
		return false
	}
	return borrow.String(arg) == word || strings.EqualFold(borrow.String(arg), word)
}

// Size returns the total length of the arguments.
func Size(args [][]byte) (n int) {
	for _, arg := range args {
		n += len(arg)
	}
	return n
}

// Excerpt returns the first 100 bytes of text from a client, with control characters and invalid
// UTF-8 replaced, for use in an error or log line.
func Excerpt(s string) string {
	printable := func(r rune) rune {
		if r < ' ' {
			return '?'
		}
		return r
	}
	return strings.ToValidUTF8(strings.Map(printable, s[:min(len(s), 100)]), "?")
}
