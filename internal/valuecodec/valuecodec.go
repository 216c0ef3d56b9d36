// SPDX-License-Identifier: Apache-2.0

// Package valuecodec reads and writes the parts of encoded hashes and collections.
package valuecodec

import (
	"encoding/binary"

	"lateral/cache"
)

// StampSize is the length of an encoded stamp.
const StampSize = 16

// AppendStamp appends time and writer, big-endian.
func AppendStamp(b []byte, s cache.Stamp) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.Time), uint64(s.Node))
}

// AppendText appends the length of s (uvarint) and its bytes.
func AppendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// A Reader takes parts off the front of Rest. After a failure all parts are zero.
type Reader struct {
	Rest string
	Bad  string // the first thing that was wrong
}

// Fail records what is wrong and skips the rest.
func (r *Reader) Fail(what string) {
	if r.Bad == "" {
		r.Bad = what
	}
	r.Rest = ""
}

// Byte reads one byte.
func (r *Reader) Byte() byte {
	if b := r.take(1); b != "" {
		return b[0]
	}
	return 0
}

// Uvarint reads a number of up to 63 bits.
func (r *Reader) Uvarint() (n uint64) {
	for shift := 0; shift < 63; shift += 7 {
		b := r.Byte()
		n |= uint64(b&0x7f) << shift
		if b < 0x80 {
			return n
		}
	}
	r.Fail("a number without an end")
	return 0
}

// Stamp reads what AppendStamp wrote.
func (r *Reader) Stamp() cache.Stamp {
	var b [StampSize]byte
	copy(b[:], r.take(StampSize))
	return cache.Stamp{Time: binary.BigEndian.Uint64(b[:]), Node: cache.NodeID(binary.BigEndian.Uint64(b[8:]))}
}

// Text reads what AppendText wrote, without copying it.
func (r *Reader) Text() string { return r.take(r.Uvarint()) }

func (r *Reader) take(n uint64) string {
	if n > uint64(len(r.Rest)) {
		r.Fail("cut off")
		return ""
	}
	t := r.Rest[:n]
	r.Rest = r.Rest[n:]
	return t
}
