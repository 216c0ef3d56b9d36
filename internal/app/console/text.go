// SPDX-License-Identifier: Apache-2.0

package console

import (
	"strings"
	"unicode"
	"unicode/utf8"

	"lateral/internal/base/textfmt"
)

// Count formats a number with a noun, such as "1 key" or "2 keys".
func Count(n int, thing string) string { return textfmt.Count(n, thing) }

// Bytes formats a size with a unit, such as "1.5 MiB".
func Bytes(n int64) string { return textfmt.Bytes(n) }

// OrDash returns the text, or a dash if it is empty.
func OrDash(s string) string {
	if s == "" {
		return "-"
	}
	return s
}

// Printable replaces the unprintable characters in an untrusted name with U+FFFD, so that the name
// cannot control the terminal.
func Printable(name string) string {
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) {
			return '�'
		}
		return r
	}, name)
}

// Escape replaces terminal control characters and invalid UTF-8 with Go escapes such as \x1b.
func Escape(text string) string { return textfmt.Escape(text) }

// EscapeLines escapes control characters but keeps line breaks. It is for Lateral's own multi-line
// messages, which may quote untrusted text.
func EscapeLines(text string) string {
	lines := strings.Split(text, "\n")
	for i := range lines {
		lines[i] = Escape(lines[i])
	}
	return strings.Join(lines, "\n")
}

// Shorten truncates text to maxChars characters. If anything is cut off, the last character is an
// ellipsis.
func Shorten(text string, maxChars int) string {
	if utf8.RuneCountInString(text) <= maxChars {
		return text
	}
	return string([]rune(text)[:maxChars-1]) + "…"
}
