// SPDX-License-Identifier: Apache-2.0

package wire

import "bytes"

// A Header is the first line of a RESP value. Strings and aggregates continue after it.
type Header struct {
	Type byte   // such as '+' or '$'
	Text []byte // the rest of the line
	// Length is the number of bytes of a bulk string, or of entries of an array, a map or a set. It is -1 for
	// the null of RESP2, and 0 for all other types.
	Length int64
}

// CutHeader parses the header at the start of b, and returns the bytes that follow it. ok is false if the
// line is incomplete, or has an unknown type or an invalid length.
func CutHeader(b []byte) (h Header, rest []byte, ok bool) {
	line, rest, isComplete := bytes.Cut(b, []byte("\r\n"))
	if !isComplete || len(line) == 0 {
		return h, nil, false
	}
	h.Type, h.Text = line[0], line[1:]
	switch h.Type {
	case '+', '-', ':', ',', '_':
		return h, rest, true
	case '$', '*', '%', '~':
		h.Length, ok = ParseInt(h.Text)
	}
	return h, rest, ok && h.Length >= -1
}
