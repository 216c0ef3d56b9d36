// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"math/bits"
	"strings"

	"lateral/cache"
	"lateral/internal/resp/wire"
)

// A bitmap is a string; bit 0 is the highest of its first byte.

const errBitOffset = "ERR bit offset is not an integer or out of range"

// bitmap returns the string of a key, or answers with an error.
func (c *client) bitmap(key []byte) (s string, found, ok bool) {
	e, found := c.get(c.at(key))
	return textOf(&e), found, c.require(!found || isText(&e), errType)
}

// editBitmap calls f with a copy of a key's string that has at least so many bits, and stores
// the result if it differs.
func (c *client) editBitmap(key []byte, bits int64, f func(b []byte)) bool {
	p := c.at(key)
	var bad string
	err := c.update(p, func(e cache.Element, found bool) (ch change) {
		if bad = ""; found && !isText(&e) {
			bad = errType
			return ch
		}
		old := textOf(&e)
		b := make([]byte, max(len(old), int((bits+7)/8)))
		copy(b, old)
		f(b)
		ch.value, bad = alike(&e, found, text(b))
		ch.do, ch.attr, ch.event = bad == "" && text(b) != old, p.r.keepLife(&e, found), "setbit"
		return ch
	})
	if err != nil {
		c.fail(err)
	}
	return err == nil && c.valid(bad)
}

// bitOffset reads the position of the first of width bits, given in units of so many bits.
func (c *client) bitOffset(arg []byte, unit, width int64) (int64, bool) {
	n, ok := wire.ParseInt(arg)
	return n * unit, c.require(ok && n >= 0 && n <= (8*wire.MaxBulk-width)/unit, errBitOffset)
}

// readBits returns width bits as a number. Those beyond the end are 0.
func readBits(s string, offset, width int64) (n uint64) {
	for i := offset; i < offset+width; i++ {
		if n <<= 1; i/8 < int64(len(s)) {
			n |= uint64(s[i/8] >> (7 - i%8) & 1)
		}
	}
	return n
}

func writeBits(b []byte, offset, width int64, n uint64) {
	for i := offset + width - 1; i >= offset; i, n = i-1, n>>1 {
		b[i/8] = b[i/8]&^(0x80>>(i%8)) | byte(n&1)<<(7-i%8)
	}
}

func (c *client) runGetBit(args [][]byte) {
	if offset, ok := c.bitOffset(args[2], 1, 1); ok {
		if s, _, ok := c.bitmap(args[1]); ok {
			c.out.Int(int64(readBits(s, offset, 1)))
		}
	}
}

func (c *client) runSetBit(args [][]byte) {
	offset, ok := c.bitOffset(args[2], 1, 1)
	if !ok || !c.require(text(args[3]) == "0" || text(args[3]) == "1", "ERR bit is not an integer or out of range") {
		return
	}
	var old uint64
	ok = c.editBitmap(args[1], offset+1, func(b []byte) {
		old = readBits(text(b), offset, 1)
		writeBits(b, offset, 1, uint64(args[3][0]-'0'))
	})
	if ok {
		c.out.Int(int64(old))
	}
}

// A bitRange is the arguments [start [end [BYTE|BIT]]].
type bitRange struct {
	start, end int64
	unit       int
}

func (c *client) bitRange(args [][]byte) (r bitRange, ok bool) {
	r, ok = bitRange{0, -1, 8}, c.require(len(args) <= 3, errSyntax)
	if ok && len(args) > 0 {
		r.start, ok = c.integer(args[0])
	}
	if ok && len(args) > 2 && !isWord(args[2], "byte") {
		r.unit, ok = 1, c.require(isWord(args[2], "bit"), errSyntax)
	}
	if ok && len(args) > 1 {
		r.end, ok = c.integer(args[1])
	}
	return r, ok
}

// in returns the bits [from, to) of a string. An end before its beginning counts as 0.
func (r bitRange) in(s string) (from, to int) {
	n := len(s) * 8 / r.unit
	from, to = span(r.start, max(r.end, int64(-n)), n)
	return from * r.unit, to * r.unit
}

// maskOf selects the bits of byte i that are in [from, to).
func maskOf(i, from, to int) byte { return 0xff >> max(from-8*i, 0) & (0xff << max(8*i+8-to, 0)) }

func (c *client) runBitCount(args [][]byte) {
	r, ok := c.bitRange(args[2:])
	if !ok {
		return
	}
	s, _, ok := c.bitmap(args[1])
	if !ok {
		return
	}
	n := 0
	if from, to := r.in(s); r.start >= 0 || r.end >= r.start {
		for i := from / 8; 8*i < to; i++ {
			n += bits.OnesCount8(s[i] & maskOf(i, from, to))
		}
	}
	c.out.Int(int64(n))
}

func (c *client) runBitPos(args [][]byte) {
	bit, ok := c.integer(args[2])
	if !ok || !c.require(bit == 0 || bit == 1, "ERR The bit argument must be 1 or 0.") {
		return
	}
	r, ok := c.bitRange(args[3:])
	if !ok {
		return
	}
	s, found, ok := c.bitmap(args[1])
	if !ok {
		return
	}
	from, to := r.in(s)
	for i := from / 8; 8*i < to; i++ {
		if hits := (s[i] ^ byte(bit-1)) & maskOf(i, from, to); hits != 0 {
			c.out.Int(int64(8*i + bits.LeadingZeros8(hits)))
			return
		}
	}
	if bit == 0 && (!found || from < to && len(args) < 5) { // without an end, zeros follow the string
		c.out.Int(int64(to))
		return
	}
	c.out.Int(-1)
}

var bitOperations = map[string]func(a, b byte) byte{
	"and": func(a, b byte) byte { return a & b },
	"or":  func(a, b byte) byte { return a | b },
	"xor": func(a, b byte) byte { return a ^ b },
	"not": func(a, _ byte) byte { return ^a },
}

func (c *client) runBitOp(args [][]byte) {
	op, unary := bitOperations[strings.ToLower(text(args[1]))], isWord(args[1], "not")
	if !c.require(op != nil, errSyntax) || !c.require(!unary || len(args) == 4, "ERR BITOP NOT must be called with a single source key.") {
		return
	}
	var result []byte
	for n, key := range args[3:] {
		s, _, ok := c.bitmap(key)
		if !ok {
			return
		}
		if n == 0 {
			if result = []byte(s); !unary {
				continue
			}
		}
		result = append(result, make([]byte, max(len(s)-len(result), 0))...)
		for i := range result {
			var b byte
			if i < len(s) {
				b = s[i]
			}
			result[i] = op(result[i], b)
		}
	}
	c.storeValue(args[2], "", cache.Value{Bytes: text(result)}, len(result))
}
