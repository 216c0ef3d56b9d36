// SPDX-License-Identifier: Apache-2.0

package textfmt

import (
	"bytes"
	"encoding/binary"
	"strings"
	"unicode"
	"unicode/utf16"
)

// Decode removes a byte order mark and converts UTF-16 to UTF-8. Other data is returned unchanged.
// found is BOM or UTF16 if the data was converted, and otherwise "".
func Decode(data []byte) (text []byte, found string) {
	if rest, ok := bytes.CutPrefix(data, []byte("\ufeff")); ok {
		return rest, BOM
	}
	if len(data) < 2 || len(data)%2 != 0 {
		return data, ""
	}
	for _, order := range []binary.ByteOrder{binary.LittleEndian, binary.BigEndian} {
		// Without a mark, UTF-16 is recognised by two leading ASCII characters.
		ascii := func(i int) bool { return i < len(data) && order.Uint16(data[i:])-1 < unicode.MaxASCII }
		if order.Uint16(data) != 0xfeff && !(ascii(0) && ascii(2)) {
			continue
		}
		units := make([]uint16, len(data)/2)
		for i := range units {
			units[i] = order.Uint16(data[2*i:])
		}
		return []byte(strings.TrimPrefix(string(utf16.Decode(units)), "\ufeff")), UTF16
	}
	return data, ""
}

// The encodings that Decode can report, worded for use in messages.
const (
	BOM   = "a UTF-8 byte order mark"
	UTF16 = "UTF-16 text"
)

// Blank reports whether r is white space or has no width. That includes
// Ctrl-Z, with which DOS tools end a file.
func Blank(r rune) bool { return unicode.IsSpace(r) || unicode.Is(unicode.Cf, r) || r == 0x1a }

// Trim removes Blank characters from both ends.
func Trim(s string) string { return strings.TrimFunc(s, Blank) }

// Lines returns the trimmed lines of a file, whatever its encoding and line ends.
func Lines(data []byte) []string {
	data, _ = Decode(data)
	lines := strings.Split(strings.NewReplacer("\r\n", "\n", "\r", "\n").Replace(string(data)), "\n")
	for i, line := range lines {
		lines[i] = Trim(line)
	}
	return lines
}
