// SPDX-License-Identifier: Apache-2.0

package wire

import (
	"strings"

	"lateral/internal/base/borrow"
)

// IsWord compares an argument with a word, in any case.
func IsWord(arg []byte, word string) bool {
	if len(arg) != len(word) {
		return false
	}
	return borrow.String(arg) == word || strings.EqualFold(borrow.String(arg), word)
}

// Size returns the bytes of all arguments together.
func Size(args [][]byte) (n int) {
	for _, arg := range args {
		n += len(arg)
	}
	return n
}

// Excerpt returns the beginning of a client's text, on one line, for an error or the log.
func Excerpt(s string) string {
	printable := func(r rune) rune {
		if r < ' ' {
			return '?'
		}
		return r
	}
	return strings.ToValidUTF8(strings.Map(printable, s[:min(len(s), 100)]), "?")
}
