// SPDX-License-Identifier: Apache-2.0

package script

import (
	"encoding/binary"
	"math"
	"strconv"

	"lateral/internal/base/borrow"
)

// packFuncs is the cmsgpack library. It supports the MessagePack types that Lua values can
// represent.
var packFuncs = map[string]nativeFunc{
	"pack": func(l *state) int {
		b := l.scratch
		for i := range l.argCount() {
			var err error
			if b, err = pack(l, b, l.arg(i+1), 0); err != nil {
				raiseError(l, err)
			}
		}
		return result(l, l.scratchString(b))
	},
	"unpack":       func(l *state) int { return unpack(l, math.MaxInt, 0, false) },
	"unpack_one":   func(l *state) int { return unpack(l, 1, optInt(l, 2, 0), true) },
	"unpack_limit": func(l *state) int { return unpack(l, checkInt(l, 2), optInt(l, 3, 0), true) },
}

// unpack decodes at most maxValues values from the first argument, starting at offset from, and
// pushes them. If withOffset is set, the first result is the offset after the decoded values, or -1
// at the end of the input.
func unpack(l *state, maxValues, from int, withOffset bool) int {
	s := checkString(l, 1)
	if maxValues < 0 || from < 0 || from > len(s) {
		l.fail("Start offset %d greater than input length %d.", from, len(s))
	}
	u := unpacker{l: l, b: s[from:]}
	first := l.top
	if withOffset {
		l.push(number(-1))
	}
	for n := 0; len(u.b) > 0 && n < maxValues; n++ {
		v, err := u.value(0)
		if err != nil {
			l.fail("%v", err)
		}
		l.push(v)
	}
	if withOffset && len(u.b) > 0 {
		l.stack[first] = number(len(s) - len(u.b))
	}
	return l.top - first
}

// maxPack limits the nesting depth of packed tables. As in cmsgpack, deeper tables are packed as
// nil.
const maxPack = 16

// appendPackHeader appends the MessagePack header of a string, array or map of length n. A length
// up to maxFixLength is stored in the low bits of the type byte, whose base value is fix. wide
// holds the type bytes for 8-, 16- and 32-bit lengths, with 0 for an 8-bit form that does not
// exist.
func appendPackHeader(b []byte, fix byte, maxFixLength int, wide [3]byte, n int) []byte {
	switch {
	case n <= maxFixLength:
		return append(b, fix|byte(n))
	case n <= math.MaxUint8 && wide[0] != 0:
		return append(b, wide[0], byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, wide[1]), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, wide[2]), uint32(n))
}

func pack(l *state, b []byte, v value, depth int) (_ []byte, err error) {
	l.step()
	if len(b) > MaxString {
		return nil, errTooLarge
	}
	b = l.grow(b, scalarBytes+len(v.s))
	switch v.kind() {
	case booleanKind:
		if v.isTrue() {
			return append(b, 0xc3), nil
		}
		return append(b, 0xc2), nil
	case stringKind:
		l.account(len(v.s))
		return append(appendPackHeader(b, 0xa0, 31, [3]byte{0xd9, 0xda, 0xdb}, len(v.s)), v.s...), nil
	case numberKind:
		return packNumber(b, v.n), nil
	case tableKind:
		if depth < maxPack {
			return packTable(l, b, v.table(), depth)
		}
	}
	return append(b, 0xc0), nil
}

func packTable(l *state, b []byte, t *table, depth int) (_ []byte, err error) {
	most, n, ok := arrayShape(t)
	if ok && n == most {
		b = appendPackHeader(b, 0x90, 15, [3]byte{0, 0xdc, 0xdd}, n)
		for i := 1; i <= n && err == nil; i++ {
			b, err = pack(l, b, t.item(i), depth+1)
		}
		return b, err
	}
	b = appendPackHeader(b, 0x80, 15, [3]byte{0, 0xde, 0xdf}, n)
	for k, v := range t.all {
		b, err = pack(l, b, k, depth+1)
		if err == nil {
			b, err = pack(l, b, v, depth+1)
		}
		if err != nil {
			return nil, err
		}
	}
	return b, nil
}

func packNumber(b []byte, f float64) []byte {
	n := int64(f)
	switch {
	case float64(n) != f || f >= 1<<63:
		if float64(float32(f)) == f {
			return binary.BigEndian.AppendUint32(append(b, 0xca), math.Float32bits(float32(f)))
		}
		return binary.BigEndian.AppendUint64(append(b, 0xcb), math.Float64bits(f))
	case n >= 0 && n < 128, n < 0 && n >= -32:
		return append(b, byte(n))
	case n >= 0 && n <= math.MaxUint8:
		return append(b, 0xcc, byte(n))
	case n >= 0 && n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, 0xcd), uint16(n))
	case n >= 0 && n <= math.MaxUint32:
		return binary.BigEndian.AppendUint32(append(b, 0xce), uint32(n))
	case n >= 0:
		return binary.BigEndian.AppendUint64(append(b, 0xcf), uint64(n))
	case n >= math.MinInt8:
		return append(b, 0xd0, byte(n))
	case n >= math.MinInt16:
		return binary.BigEndian.AppendUint16(append(b, 0xd1), uint16(n))
	case n >= math.MinInt32:
		return binary.BigEndian.AppendUint32(append(b, 0xd2), uint32(n))
	}
	return binary.BigEndian.AppendUint64(append(b, 0xd3), uint64(n))
}

// An unpacker reads MessagePack.
type unpacker struct {
	l *state
	b string
}

// packWidths maps a MessagePack type byte to the size of the number or length that follows it.
var packWidths = [256]int{0xc4: 1, 0xc5: 2, 0xc6: 4, 0xca: 4, 0xcb: 8, 0xcc: 1, 0xcd: 2, 0xce: 4, 0xcf: 8, 0xd0: 1, 0xd1: 2, 0xd2: 4, 0xd3: 8, 0xd9: 1, 0xda: 2, 0xdb: 4, 0xdc: 2, 0xdd: 4, 0xde: 2, 0xdf: 4}

var errPack = failure("Missing bytes in input.")

// number reads a big-endian unsigned integer of n bytes.
func (u *unpacker) number(n int) (v uint64, ok bool) {
	if len(u.b) < n {
		return 0, false
	}
	for _, c := range []byte(u.b[:n]) {
		v = v<<8 | uint64(c)
	}
	u.b = u.b[n:]
	return v, true
}

func (u *unpacker) value(depth int) (value, error) {
	u.l.step()
	if len(u.b) == 0 {
		return value{}, errPack
	}
	if depth > maxJSON {
		return value{}, failure("Found too many nested data structures")
	}
	c := u.b[0]
	u.b = u.b[1:]
	// These types hold their value or length in the type byte itself.
	switch {
	case c < 0x80:
		return number(c), nil
	case c < 0x90:
		return u.table(uint64(c&15), true, depth)
	case c < 0xa0:
		return u.table(uint64(c&15), false, depth)
	case c < 0xc0:
		return u.text(uint64(c & 31))
	case c >= 0xe0:
		return number(int8(c)), nil
	case c == 0xc0:
		return value{}, nil
	case c == 0xc2, c == 0xc3:
		return boolean(c == 0xc3), nil
	}
	// All other types are followed by a number, which is the value or a length.
	width := packWidths[c]
	if width == 0 {
		return value{}, failure("Bad data format in input.")
	}
	n, ok := u.number(width)
	switch {
	case !ok:
		return value{}, errPack
	case c <= 0xc6, c >= 0xd9 && c <= 0xdb:
		return u.text(n)
	case c == 0xca:
		return number(math.Float32frombits(uint32(n))), nil
	case c == 0xcb:
		return number(math.Float64frombits(n)), nil
	case c <= 0xcf:
		return number(n), nil
	case c <= 0xd3:
		shift := 64 - 8*width
		return number(int64(n<<shift) >> shift), nil
	}
	return u.table(n, c >= 0xde, depth)
}

func (u *unpacker) text(n uint64) (value, error) {
	if n > uint64(len(u.b)) {
		return value{}, errPack
	}
	s := u.l.newString(borrow.Bytes(u.b[:n])) // copy, because a substring would keep the whole input in memory
	u.b = u.b[n:]
	return s, nil
}

func (u *unpacker) table(n uint64, pairs bool, depth int) (value, error) {
	t := u.l.newTable(0, 0)
	for i := range n {
		v, err := u.value(depth + 1)
		if err != nil {
			return value{}, err
		}
		if !pairs {
			t.setItem(int(i)+1, v) // a nil element still takes up its index
			continue
		}
		one, err := u.value(depth + 1)
		if err != nil {
			return value{}, err
		}
		if v.isNil() || math.IsNaN(v.n) {
			return value{}, failure("Bad data format in input.")
		}
		u.l.checkTableGrowth(t, v)
		t.set(v, one)
	}
	return t.value(), nil
}

// structFuncs is Roberto Ierusalimschy's struct library. Formats may use the integers b, h, i and
// l, their unsigned upper-case forms, and T; the types f, d, s, x and c; a size after i, I and c;
// and <, > or = for the byte order. Alignment is not supported.
var structFuncs = map[string]nativeFunc{"pack": structPack, "unpack": structUnpack,
	"size": func(l *state) int {
		n := 0
		eachStructField(l, checkString(l, 1), func(f structField) {
			if f.kind == 's' || f.kind == 'c' && f.size == 0 {
				argError(l, 1, "variable-size format for size")
			}
			n += f.size
		})
		l.push(number(n))
		return 1
	}}

// A structField is one field of a struct format string.
type structField struct {
	kind byte
	// size is in bytes. The size 0 of "c0" means the whole string when packing. When unpacking, the
	// previous value gives the length.
	size  int
	order binary.ByteOrder
}

// eachStructField parses a struct format string, and calls do for each field.
func eachStructField(l *state, format string, do func(f structField)) {
	f := structField{order: binary.LittleEndian}
	for i := 0; i < len(format); {
		l.step()
		f.kind = format[i]
		i++
		from := i
		for i < len(format) && format[i] >= '0' && format[i] <= '9' {
			i++
		}
		given, err := strconv.Atoi(format[from:i])
		switch f.kind {
		case '>':
			f.order = binary.BigEndian
			continue
		case '<', '=':
			f.order = binary.LittleEndian
			continue
		case '!':
			l.fail("alignment is not supported")
		case ' ':
			continue
		case 'b', 'B', 'x':
			f.size = 1
		case 'h', 'H':
			f.size = 2
		case 'f':
			f.size = 4
		case 'l', 'L', 'T', 'd':
			f.size = 8
		case 's':
			f.size = 0
		case 'i', 'I':
			if f.size = 4; err == nil {
				f.size = given
			}
			if f.size < 1 || f.size > 8 {
				l.fail("integral size %d is larger than limit of 8", f.size)
			}
		case 'c':
			if f.size = 1; err == nil {
				f.size = given
			}
			if f.size > MaxString {
				raiseError(l, errTooLarge)
			}
		default:
			l.fail("invalid format option '%c'", f.kind)
		}
		do(f)
	}
}

// put appends the low f.size bytes of n in the field's byte order.
func (f *structField) put(b []byte, n uint64) []byte {
	for i := range f.size {
		if f.order == binary.BigEndian {
			i = f.size - 1 - i
		}
		b = append(b, byte(n>>(8*i)))
	}
	return b
}

func (f *structField) get(b string) (n uint64) {
	for i := range f.size {
		if f.order != binary.BigEndian {
			i = f.size - 1 - i
		}
		n = n<<8 | uint64(b[i])
	}
	return n
}

// structPack implements struct.pack. Each field of the format consumes one argument, except the
// padding byte x.
func structPack(l *state) int {
	b, arg := l.scratch, 1
	eachStructField(l, checkString(l, 1), func(f structField) {
		if len(b) > MaxString {
			l.accountString(len(b))
		}
		if f.kind == 'x' {
			b = append(b, 0)
			return
		}
		arg++
		switch f.kind {
		case 's':
			b = append(l.appendText(b, checkString(l, arg)), 0)
		case 'c':
			s := checkString(l, arg)
			if f.size == 0 {
				f.size = len(s)
			}
			if len(s) < f.size {
				argError(l, arg, "string too short")
			}
			b = l.appendText(b, s[:f.size])
		case 'f':
			b = f.put(b, uint64(math.Float32bits(float32(checkNumber(l, arg)))))
		case 'd':
			b = f.put(b, math.Float64bits(checkNumber(l, arg)))
		default:
			b = f.put(b, uint64(int64(checkNumber(l, arg))))
		}
	})
	return result(l, l.scratchString(b))
}

func structUnpack(l *state) int {
	s := checkString(l, 2)
	at := max(optInt(l, 3, 1)-1, 0)
	first := l.top
	eachStructField(l, checkString(l, 1), func(f structField) {
		// Determine the size of a variable-length field. "c0" consumes the previously unpacked
		// value as its length, and "s" ends at a zero byte.
		if f.kind == 'c' && f.size == 0 {
			var size value
			if l.top > first {
				size = l.popFirst(l.top - 1)
			}
			if !size.isNumber() || size.n < 0 || size.n > MaxString {
				l.fail("format 'c0' needs a previous size")
			}
			f.size = int(size.n)
		}
		if f.kind == 's' {
			for f.size = 0; at+f.size < len(s) && s[at+f.size] != 0; {
				f.size++
			}
			f.size++ // the terminating zero
		}
		if at > len(s) || f.size > len(s)-at {
			argError(l, 2, "data string too short")
		}
		b := s[at : at+f.size]
		at += f.size
		switch f.kind {
		case 'x':
		case 's':
			l.push(str(b[:len(b)-1]))
		case 'c':
			l.push(str(b))
		case 'f':
			l.push(number(math.Float32frombits(uint32(f.get(b)))))
		case 'd':
			l.push(number(math.Float64frombits(f.get(b))))
		default:
			n := f.get(b)
			// Lower-case letters are signed integers, which need sign extension.
			if shift := 64 - 8*f.size; f.kind >= 'a' {
				l.push(number(int64(n<<shift) >> shift))
			} else {
				l.push(number(n))
			}
		}
	})
	l.push(number(at + 1))
	return l.top - first
}
