// SPDX-License-Identifier: Apache-2.0

// Package valuecodec reads and writes the basic fields of the project's binary formats: varints as
// in encoding/binary, big-endian words, stamps, and length-prefixed strings.
package valuecodec

import (
	"encoding/binary"

	"lateral/internal/base/cache"
)

// StampSize is the length of an encoded stamp.
const StampSize = 16

// The maximum lengths of a varint, in bytes. Strings need no limit beyond the size of the input,
// because a reader never copies them.
const (
	maxVarint63 = 9                     // 63 bits, at seven bits per byte
	maxVarint64 = binary.MaxVarintLen64 // the last byte holds one bit
)

// AppendStamp appends a stamp's time and writer, as 8 big-endian bytes each.
func AppendStamp(b []byte, s cache.Stamp) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, s.Time), uint64(s.Node))
}

// AppendText appends the length of s (uvarint) and its bytes.
func AppendText(b []byte, s string) []byte {
	return append(binary.AppendUvarint(b, uint64(len(s))), s...)
}

// A Reader reads from a string.
type Reader = ReaderOf[string]

// A ReaderOf reads fields from the front of Rest. It does not allocate: the strings that it returns
// share memory with the input. After a failure all fields read as zero, so a decoder needs to check
// Bad only once, at the end.
type ReaderOf[T string | []byte] struct {
	Rest T      // the unread input; empty after a failure
	Bad  string // describes the first failure; "" if there was none
}

const cutOff = "cut off"

// Fail records a failure, unless there is an earlier one, and discards the remaining input.
func (r *ReaderOf[T]) Fail(what string) {
	if r.Bad == "" {
		r.Bad = what
	}
	var empty T
	r.Rest = empty
}

// Take reads n bytes.
func (r *ReaderOf[T]) Take(n uint64) (taken T) {
	if n > uint64(len(r.Rest)) {
		r.Fail(cutOff)
		return taken
	}
	taken = r.Rest[:n]
	r.Rest = r.Rest[n:]
	return taken
}

// Byte reads one byte.
func (r *ReaderOf[T]) Byte() byte {
	if len(r.Rest) == 0 {
		r.Fail(cutOff)
		return 0
	}
	b := r.Rest[0]
	r.Rest = r.Rest[1:]
	return b
}

// Uint64 reads eight bytes, big-endian.
func (r *ReaderOf[T]) Uint64() uint64 {
	if len(r.Rest) < 8 {
		r.Fail(cutOff)
		return 0
	}
	n := binary.BigEndian.Uint64([]byte(r.Rest[:8]))
	r.Rest = r.Rest[8:]
	return n
}

// Stamp reads what AppendStamp wrote.
func (r *ReaderOf[T]) Stamp() cache.Stamp {
	if len(r.Rest) < StampSize {
		r.Fail(cutOff)
		return cache.Stamp{}
	}
	b := []byte(r.Rest[:StampSize])
	r.Rest = r.Rest[StampSize:]
	return cache.Stamp{Time: binary.BigEndian.Uint64(b), Node: cache.NodeID(binary.BigEndian.Uint64(b[8:]))}
}

// Uvarint reads a number of up to 63 bits, which is never negative as an int64.
func (r *ReaderOf[T]) Uvarint() uint64 { return r.uvarint(maxVarint63) }

// Uvarint64 reads a number of up to 64 bits.
func (r *ReaderOf[T]) Uvarint64() uint64 { return r.uvarint(maxVarint64) }

// Varint reads a signed number.
func (r *ReaderOf[T]) Varint() int64 {
	zigzag := r.Uvarint64()
	return int64(zigzag>>1) ^ -int64(zigzag&1)
}

func (r *ReaderOf[T]) uvarint(maxBytes int) (n uint64) {
	for i := range maxBytes {
		if i >= len(r.Rest) {
			r.Fail(cutOff)
			return 0
		}
		b := r.Rest[i]
		if i == maxVarint64-1 && b > 1 {
			break
		}
		n |= uint64(b&0x7f) << (7 * uint(i))
		if b < 0x80 {
			r.Rest = r.Rest[i+1:]
			return n
		}
	}
	r.Fail("an unterminated number")
	return 0
}

// Text reads what AppendText wrote.
func (r *ReaderOf[T]) Text() T { return r.Take(r.Uvarint()) }

// TextUpTo reads a string written by AppendText, and fails if it is longer than limit bytes. It
// accepts a length prefix of up to 64 bits.
func (r *ReaderOf[T]) TextUpTo(limit int) T {
	n := r.Uvarint64()
	if n > uint64(limit) {
		r.Fail("a text that is too long")
		n = 0
	}
	return r.Take(n)
}
