// SPDX-License-Identifier: Apache-2.0

package textfmt

import (
	"strings"
	"unicode"

	xunicode "golang.org/x/text/encoding/unicode"
	"golang.org/x/text/transform"
)

// Decode removes a byte order mark, and converts the data to UTF-8 if the mark indicates UTF-16.
// Data without a mark is returned unchanged.
func Decode(data []byte) []byte {
	text, _, _ := transform.Bytes(xunicode.BOMOverride(transform.Nop), data) // cannot fail: invalid UTF-16 becomes U+FFFD
	return text
}

// Blank reports whether r is white space or has no width. That includes
// Ctrl-Z, with which DOS tools end a file.
func Blank(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || r == 0x1a }

// Trim removes Blank characters from both ends.
func Trim(s string) string { return strings.TrimFunc(s, Blank) }

// Lines returns the trimmed lines of a file, whatever its byte order mark and line ends.
func Lines(data []byte) []string {
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(Decode(data))), "\n")
	for i, line := range lines {
		lines[i] = Trim(line)
	}
	return lines
}
