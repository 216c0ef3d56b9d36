// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"encoding/binary"
	"math"
	"strconv"
)

// This file handles the compact encodings of collections. Each packs all members into one string,
// and is decoded into a sequence of strings.

// A packedCursor reads a compact encoding from the front of rest.
type packedCursor struct {
	rest string
	// a read went past the end or found an unknown encoding; rest is then empty
	failed bool
}

func (c *packedCursor) fail() { *c = packedCursor{failed: true} }

func (c *packedCursor) take(n uint64) string {
	if n > uint64(len(c.rest)) {
		c.fail()
		return ""
	}
	taken := c.rest[:n]
	c.rest = c.rest[n:]
	return taken
}

func (c *packedCursor) little(size int) uint64 {
	var b [8]byte
	copy(b[:], c.take(uint64(size)))
	return binary.LittleEndian.Uint64(b[:])
}

func (c *packedCursor) integer(size int) string {
	return strconv.FormatInt(signed(c.little(size), size), 10)
}

const packedEnd = "\xff"

// more reports whether an element follows.
func (c *packedCursor) more() bool { return c.rest != "" && c.rest[:1] != packedEnd }

// A packedDecoder calls yield for each element of a compact encoding, and reports whether the
// encoding is valid. It stops and returns false if yield does.
type packedDecoder func(packed string, yield func(word string) bool) (ok bool)

// uncounted is the element count in the header of a ziplist or listpack that has too many elements
// to count there.
const uncounted = math.MaxUint16

// ziplist decodes a ziplist. The header has the total size (4 bytes), the offset of the last
// element (4) and the element count (2). Each element starts with the length of the previous one.
func ziplist(packed string, yield func(string) bool) bool {
	c := packedCursor{rest: packed}
	size := c.little(4)
	c.take(4)
	count, found := c.little(2), uint64(0)
	for ; c.more(); found++ {
		if c.little(1) == 254 {
			c.take(4)
		}
		if !yield(c.ziplistElement()) {
			return false
		}
	}
	return c.rest == packedEnd && size == uint64(len(packed)) && (count == found || count == uncounted)
}

func (c *packedCursor) ziplistElement() string {
	switch first := c.little(1); {
	case first < 0x40:
		return c.take(first)
	case first < 0x80:
		return c.take(first&0x3f<<8 | c.little(1))
	case first < 0xc0:
		var b [4]byte
		copy(b[:], c.take(4))
		return c.take(uint64(binary.BigEndian.Uint32(b[:])))
	case first == 0xc0:
		return c.integer(2)
	case first == 0xd0:
		return c.integer(4)
	case first == 0xe0:
		return c.integer(8)
	case first == 0xf0:
		return c.integer(3)
	case first == 0xfe:
		return c.integer(1)
	case first > 0xf0 && first < 0xfe:
		return strconv.FormatUint(first-0xf1, 10)
	}
	c.fail()
	return ""
}

// zipmap decodes a zipmap: a count (1 byte) followed by name and value pairs. The byte after a
// value's length gives the number of unused bytes that follow the value.
func zipmap(packed string, yield func(string) bool) bool {
	c := packedCursor{rest: packed}
	length := func() uint64 {
		n := c.little(1)
		if n == 254 {
			return c.little(4)
		}
		return n
	}
	c.take(1)
	for c.more() {
		name := c.take(length())
		size := length()
		unused := c.little(1)
		value := c.take(size)
		c.take(unused)
		if !yield(name) || !yield(value) {
			return false
		}
	}
	return c.rest == packedEnd
}

// intset decodes an intset: the width of each integer (4 bytes), their count (4), and the integers.
func intset(packed string, yield func(string) bool) bool {
	c := packedCursor{rest: packed}
	width := c.little(4)
	count := c.little(4)
	validWidth := width == 2 || width == 4 || width == 8
	if c.failed || !validWidth || width*count != uint64(len(c.rest)) {
		return false
	}
	for c.rest != "" {
		if !yield(c.integer(int(width))) {
			return false
		}
	}
	return true
}

// listpack decodes a listpack. The header has the total size (4 bytes) and the element count (2).
// Each element ends with its own length.
func listpack(packed string, yield func(string) bool) bool {
	r := newListpackReader(packed)
	for r.more() {
		if !yield(r.next()) {
			return false
		}
	}
	return r.complete()
}

const listpackHeader = 6

type listpackReader struct {
	packedCursor
	count, found uint64
}

func newListpackReader(packed string) *listpackReader {
	r := &listpackReader{packedCursor: packedCursor{rest: packed}}
	size := r.little(4)
	r.count = r.little(2)
	if size != uint64(len(packed)) {
		r.fail()
	}
	return r
}

func (r *listpackReader) complete() bool {
	return r.rest == packedEnd && (r.count == r.found || r.count == uncounted)
}

func (r *listpackReader) next() string {
	before := len(r.rest)
	word := r.listpackElement()
	r.take(uint64(backLengthSize(before - len(r.rest))))
	r.found++
	return word
}

func (r *listpackReader) number() int64 {
	n, err := strconv.ParseInt(r.next(), 10, 64)
	if err != nil {
		r.fail()
	}
	return n
}

func (c *packedCursor) listpackElement() string {
	switch first := c.little(1); {
	case first < 0x80:
		return strconv.FormatUint(first, 10)
	case first < 0xc0:
		return c.take(first & 0x3f)
	case first < 0xe0:
		const unusedBits = 64 - 13
		n := first&0x1f<<8 | c.little(1)
		return strconv.FormatInt(int64(n<<unusedBits)>>unusedBits, 10)
	case first < 0xf0:
		return c.take(first&0x0f<<8 | c.little(1))
	case first == 0xf0:
		return c.take(c.little(4))
	case first <= 0xf3:
		return c.integer(int(first - 0xf1 + 2))
	case first == 0xf4:
		return c.integer(8)
	}
	c.fail()
	return ""
}

// backLengthSize returns the size of the length field at the end of a listpack element, which holds
// seven bits per byte. The limits are off by one from two bytes on, to match Redis.
func backLengthSize(length int) int {
	switch {
	case length < 1<<7:
		return 1
	case length < 1<<14-1:
		return 2
	case length < 1<<21-1:
		return 3
	case length < 1<<28-1:
		return 4
	}
	return 5
}

// A listpackWriter builds a listpack. It can be reused after reset.
type listpackWriter struct {
	b     []byte
	count int
}

func (w *listpackWriter) reset() {
	w.b = append(w.b[:0], make([]byte, listpackHeader)...)
	w.count = 0
}

func (w *listpackWriter) text(s string) {
	from := len(w.b)
	switch n := len(s); {
	case n < 1<<6:
		w.b = append(w.b, 0x80|byte(n))
	case n < 1<<12:
		w.b = append(w.b, 0xe0|byte(n>>8), byte(n))
	default:
		w.b = binary.LittleEndian.AppendUint32(append(w.b, 0xf0), uint32(n))
	}
	w.b = append(w.b, s...)
	w.endElement(from)
}

func (w *listpackWriter) number(n int64) {
	from := len(w.b)
	switch {
	case n >= 0 && n < 1<<7:
		w.b = append(w.b, byte(n))
	case n == int64(int16(n)):
		w.b = binary.LittleEndian.AppendUint16(append(w.b, 0xf1), uint16(n))
	default:
		w.b = binary.LittleEndian.AppendUint64(append(w.b, 0xf4), uint64(n))
	}
	w.endElement(from)
}

// endElement appends the length of the element that starts at from. The length is meant to be read
// backwards, so every byte except the first has its top bit set.
func (w *listpackWriter) endElement(from int) {
	length := len(w.b) - from
	size := backLengthSize(length)
	w.b = append(w.b, byte(length>>(7*(size-1))))
	for i := size - 2; i >= 0; i-- {
		w.b = append(w.b, byte(length>>(7*i))|0x80)
	}
	w.count++
}

// finish returns the listpack, which is valid until reset.
func (w *listpackWriter) finish() []byte {
	w.b = append(w.b, packedEnd...)
	binary.LittleEndian.PutUint32(w.b, uint32(len(w.b)))
	binary.LittleEndian.PutUint16(w.b[4:], uint16(min(w.count, uncounted)))
	return w.b
}
