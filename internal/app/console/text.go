// SPDX-License-Identifier: Apache-2.0

package console

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"lateral/internal/base/textfmt"
)

// Count is textfmt.Count.
func Count(n int, thing string) string { return textfmt.Count(n, thing) }

// Bytes is textfmt.Bytes.
func Bytes(n int64) string { return textfmt.Bytes(n) }

// OrDash returns the text, or a dash if it is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Printable replaces control characters in names that come from elsewhere: they
// could move the cursor of the terminal.
func Printable(name string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '�'
		}
		return r
	}, name)
}

// Escape is textfmt.Escape.
func Escape(text string) string { return textfmt.Escape(text) }

// EscapeLines is Escape for a text of ours that has several lines, and may quote clients.
func EscapeLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = Escape(lines[i])
	}
	return strings.Join(lines, "\n")
}

// Shorten cuts a text to a number of characters. The last one is an ellipsis if
// something was cut.
func Shorten(text string, room int) string {
	if utf8.RuneCountInString(text) <= room {
		return text
	}
	return string([]rune(text)[:room-1]) + "…"
}
