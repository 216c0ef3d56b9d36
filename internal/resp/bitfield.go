// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"strings"

	"lateral/internal/resp/wire"
)

// A bitfieldOp is one GET, SET or INCRBY of BITFIELD.
type bitfieldOp struct {
	verb, overflow       string
	signed               bool
	offset, width, value int64
}

// bitfieldOps reads the operations, and returns how many bits the writes among them need.
func (c *client) bitfieldOps(args [][]byte) (ops []bitfieldOp, bits int64, ok bool) {
	overflow := "wrap"
	for len(args) > 0 {
		op := bitfieldOp{verb: strings.ToLower(text(args[0])), overflow: overflow}
		words := map[string]int{"overflow": 2, "get": 3, "set": 4, "incrby": 4}[op.verb]
		if !c.require(words != 0 && words <= len(args), errSyntax) {
			return nil, 0, false
		}
		if op.verb == "overflow" {
			overflow = strings.ToLower(text(args[1]))
			ok = c.require(overflow == "wrap" || overflow == "sat" || overflow == "fail", "ERR Invalid OVERFLOW type specified")
		} else if ok = op.parse(c, args[1:words]); ok {
			if ops = append(ops, op); op.verb != "get" {
				bits = max(bits, op.offset+op.width)
			}
		}
		if args = args[words:]; !ok {
			return nil, 0, false
		}
	}
	return ops, bits, true
}

// parse reads type, offset and, of a write, the value.
func (op *bitfieldOp) parse(c *client, args [][]byte) (ok bool) {
	if kind := args[0]; len(kind) > 1 && (kind[0] == 'i' || kind[0] == 'u') {
		op.signed = kind[0] == 'i'
		op.width, ok = wire.ParseInt(kind[1:])
	}
	if !c.require(ok && op.width > 0 && (op.width < 64 || op.width == 64 && op.signed),
		"ERR Invalid bitfield type. Use something like i16 u8. Note that u64 is not supported but i64 is.") {
		return false
	}
	unit := int64(1)
	offset, inFields := bytes.CutPrefix(args[1], []byte("#"))
	if inFields {
		unit = op.width
	}
	if op.offset, ok = c.bitOffset(offset, unit, op.width); ok && len(args) > 2 {
		op.value, ok = c.integer(args[2])
	}
	return ok
}

// wrap cuts a number to the field's type.
func (op *bitfieldOp) wrap(n uint64) int64 {
	unused := 64 - op.width
	if op.signed {
		return int64(n<<unused) >> unused
	}
	return int64(n << unused >> unused)
}

func (op *bitfieldOp) read(s string) int64 { return op.wrap(readBits(s, op.offset, op.width)) }

// apply returns the answer to the operation; ok is false after an overflow with FAIL.
func (op *bitfieldOp) apply(b []byte) (answer int64, ok bool) {
	old, base := op.read(text(b)), int64(0)
	switch op.verb {
	case "get":
		return old, true
	case "incrby":
		base = old
	}
	sum := base + op.value
	next := op.wrap(uint64(sum))
	if overflows := next != sum || sum < base != (op.value < 0); overflows && op.overflow == "fail" {
		return 0, false
	} else if overflows && op.overflow == "sat" {
		var lowest uint64
		if op.signed {
			lowest = 1 << (op.width - 1)
		}
		// Redis takes a negative number that is SET into an unsigned field for a large one.
		if next = op.wrap(lowest); op.value > 0 || !op.signed && op.verb == "set" {
			next = op.wrap(lowest - 1)
		}
	}
	if writeBits(b, op.offset, op.width, uint64(next)); op.verb == "set" {
		return old, true
	}
	return next, true
}

// runBitField is BITFIELD and BITFIELD_RO.
func (c *client) runBitField(args [][]byte) {
	ops, bits, ok := c.bitfieldOps(args[2:])
	if !ok || !c.require(bits == 0 || isWord(args[0], "bitfield"), "ERR BITFIELD_RO only supports the GET subcommand") {
		return
	}
	answers := wire.Writer{RESP3: c.out.RESP3}
	if bits == 0 {
		var s string
		s, _, ok = c.bitmap(args[1])
		for _, op := range ops {
			answers.Int(op.read(s))
		}
	} else {
		ok = c.editBitmap(args[1], bits, func(b []byte) {
			answers.B = answers.B[:0]
			for _, op := range ops {
				if n, ok := op.apply(b); ok {
					answers.Int(n)
				} else {
					answers.Null()
				}
			}
		})
	}
	if ok {
		c.out.Array(len(ops))
		c.out.B = append(c.out.B, answers.B...)
	}
}
