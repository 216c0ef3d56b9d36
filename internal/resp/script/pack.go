// SPDX-License-Identifier: Apache-2.0

package script

import (
	"encoding/binary"
	"math"
	"strconv"

	lua "github.com/yuin/gopher-lua"
)

// packFuncs are those of cmsgpack: MessagePack, as far as Lua has values for its types.
var packFuncs = map[string]lua.LGFunction{
	"pack": func(l *lua.LState) int {
		var b []byte
		for i := range l.GetTop() {
			var err error
			if b, err = pack(l, b, l.Get(i+1), 0); err != nil {
				raiseError(l, err)
			}
		}
		l.Push(lua.LString(b))
		return 1
	},
	"unpack":       func(l *lua.LState) int { return unpack(l, math.MaxInt, 0, false) },
	"unpack_one":   func(l *lua.LState) int { return unpack(l, 1, optInt(l, 2, 0), true) },
	"unpack_limit": func(l *lua.LState) int { return unpack(l, checkInt(l, 2), optInt(l, 3, 0), true) },
}

// unpack pushes up to a number of values that are unpacked from an offset on; with place they
// are preceded by the offset after them, or -1 at the end.
func unpack(l *lua.LState, most, from int, place bool) int {
	s := checkString(l, 1)
	if most < 0 || from < 0 || from > len(s) {
		l.RaiseError("Start offset %d greater than input length %d.", from, len(s))
	}
	u := unpacker{l: l, b: []byte(s[from:])}
	var values []lua.LValue
	for len(u.b) > 0 && len(values) < most {
		v, err := u.value(0)
		if err != nil {
			l.RaiseError("%v", err)
		}
		values = append(values, v)
	}
	if place {
		next := -1
		if len(u.b) > 0 {
			next = len(s) - len(u.b)
		}
		l.Push(lua.LNumber(next))
	}
	for _, v := range values {
		l.Push(v)
	}
	if place {
		return len(values) + 1
	}
	return len(values)
}

// maxPack is how deep values may be nested: deeper tables are packed as nil, as
// cmsgpack does.
const maxPack = 16

func head(b []byte, fix byte, most int, wide [3]byte, n int) []byte {
	switch {
	case n <= most:
		return append(b, fix|byte(n))
	case n <= math.MaxUint8 && wide[0] != 0:
		return append(b, wide[0], byte(n))
	case n <= math.MaxUint16:
		return binary.BigEndian.AppendUint16(append(b, wide[1]), uint16(n))
	}
	return binary.BigEndian.AppendUint32(append(b, wide[2]), uint32(n))
}

func pack(l *lua.LState, b []byte, v lua.LValue, depth int) (_ []byte, err error) {
	step(l)
	if len(b) > MaxString {
		return nil, errTooLarge
	}
	switch v := v.(type) {
	case lua.LBool:
		if v {
			return append(b, 0xc3), nil
		}
		return append(b, 0xc2), nil
	case lua.LString:
		return append(head(b, 0xa0, 31, [3]byte{0xd9, 0xda, 0xdb}, len(v)), v...), nil
	case lua.LNumber:
		return packNumber(b, float64(v)), nil
	case *lua.LTable:
		if depth >= maxPack {
			return append(b, 0xc0), nil
		}
		most, n, ok := sequence(v)
		if ok && n == most {
			b = head(b, 0x90, 15, [3]byte{0, 0xdc, 0xdd}, n)
			for i := range n {
				if b, err = pack(l, b, v.RawGetInt(i+1), depth+1); err != nil {
					return nil, err
				}
			}
			return b, nil
		}
		b = head(b, 0x80, 15, [3]byte{0, 0xde, 0xdf}, n)
		inOrder(v, func(k, one lua.LValue) {
			if err == nil {
				b, err = pack(l, b, k, depth+1)
			}
			if err == nil {
				b, err = pack(l, b, one, depth+1)
			}
		})
		return b, err
	}
	return append(b, 0xc0), nil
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
	l *lua.LState
	b []byte
}

// packWidths has, by first byte, the size of the number or length that follows.
var packWidths = [256]int{0xc4: 1, 0xc5: 2, 0xc6: 4, 0xca: 4, 0xcb: 8, 0xcc: 1, 0xcd: 2, 0xce: 4, 0xcf: 8, 0xd0: 1, 0xd1: 2, 0xd2: 4, 0xd3: 8, 0xd9: 1, 0xda: 2, 0xdb: 4, 0xdc: 2, 0xdd: 4, 0xde: 2, 0xdf: 4}

var errPack = failure("Missing bytes in input.")

// number reads n bytes as a number.
func (u *unpacker) number(n int) (v uint64, ok bool) {
	if len(u.b) < n {
		return 0, false
	}
	for _, c := range u.b[:n] {
		v = v<<8 | uint64(c)
	}
	u.b = u.b[n:]
	return v, true
}

func (u *unpacker) value(depth int) (lua.LValue, error) {
	step(u.l)
	if len(u.b) == 0 {
		return nil, errPack
	}
	if depth > maxJSON {
		return nil, failure("Found too many nested data structures")
	}
	c := u.b[0]
	u.b = u.b[1:]
	switch {
	case c < 0x80:
		return lua.LNumber(c), nil
	case c < 0x90:
		return u.table(uint64(c&15), true, depth)
	case c < 0xa0:
		return u.table(uint64(c&15), false, depth)
	case c < 0xc0:
		return u.text(uint64(c & 31))
	case c >= 0xe0:
		return lua.LNumber(int8(c)), nil
	case c == 0xc0:
		return lua.LNil, nil
	case c == 0xc2, c == 0xc3:
		return lua.LBool(c == 0xc3), nil
	}
	width := packWidths[c]
	if width == 0 {
		return nil, failure("Bad data format in input.")
	}
	n, ok := u.number(width)
	switch {
	case !ok:
		return nil, errPack
	case c <= 0xc6, c >= 0xd9 && c <= 0xdb:
		return u.text(n)
	case c == 0xca:
		return lua.LNumber(math.Float32frombits(uint32(n))), nil
	case c == 0xcb:
		return lua.LNumber(math.Float64frombits(n)), nil
	case c <= 0xcf:
		return lua.LNumber(n), nil
	case c <= 0xd3:
		shift := 64 - 8*width
		return lua.LNumber(int64(n<<shift) >> shift), nil
	}
	return u.table(n, c >= 0xde, depth)
}

func (u *unpacker) text(n uint64) (lua.LValue, error) {
	if n > uint64(len(u.b)) {
		return nil, errPack
	}
	s := lua.LString(u.b[:n])
	u.b = u.b[n:]
	return s, nil
}

func (u *unpacker) table(n uint64, pairs bool, depth int) (lua.LValue, error) {
	var t *lua.LTable
	if pairs {
		t = u.l.CreateTable(0, decodedCap)
	} else {
		t = u.l.CreateTable(decodedCap, 0)
	}
	for i := range n {
		v, err := u.value(depth + 1)
		if err != nil {
			return nil, err
		}
		if !pairs {
			t.RawSetInt(int(i)+1, v) // a nil keeps its place
			continue
		}
		one, err := u.value(depth + 1)
		if err != nil {
			return nil, err
		}
		f, isNumber := v.(lua.LNumber)
		if v == lua.LNil || isNumber && f != f {
			return nil, failure("Bad data format in input.")
		}
		t.RawSet(v, one)
		if f > 0 && f < lua.LNumber(lua.MaxArrayIndex) {
			made(u.l, int(f)*slotSize)
		}
	}
	return t, nil
}

// structFuncs are those of struct (Roberto Ierusalimschy): b h i l T and their unsigned forms,
// f d s x and c, sizes after i I c, and < > = for the byte order. Nothing is aligned.
var structFuncs = map[string]lua.LGFunction{"pack": structPack, "unpack": structUnpack,
	"size": func(l *lua.LState) int {
		n := 0
		fields(l, checkString(l, 1), func(f field) {
			if f.kind == 's' || f.kind == 'c' && f.size == 0 {
				argError(l, 1, "variable-size format for size")
			}
			n += f.size
		})
		l.Push(lua.LNumber(n))
		return 1
	}}

// A field is one letter of a format.
type field struct {
	kind  byte
	size  int // in bytes; for c, 0 means that the number before has the size
	order binary.ByteOrder
}

func fields(l *lua.LState, format string, do func(f field)) {
	f := field{order: binary.LittleEndian}
	for i := 0; i < len(format); {
		step(l)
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
			l.RaiseError("alignment is not supported")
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
				l.RaiseError("integral size %d is larger than limit of 8", f.size)
			}
		case 'c':
			if f.size = 1; err == nil {
				f.size = given
			}
			if f.size > MaxString {
				raiseError(l, errTooLarge)
			}
		default:
			l.RaiseError("invalid format option '%c'", f.kind)
		}
		do(f)
	}
}

// put appends the lower bytes of a number.
func (f *field) put(b []byte, n uint64) []byte {
	for i := range f.size {
		if f.order == binary.BigEndian {
			i = f.size - 1 - i
		}
		b = append(b, byte(n>>(8*i)))
	}
	return b
}

func (f *field) get(b string) (n uint64) {
	for i := range f.size {
		if f.order != binary.BigEndian {
			i = f.size - 1 - i
		}
		n = n<<8 | uint64(b[i])
	}
	return n
}

func structPack(l *lua.LState) int {
	var b []byte
	arg := 1
	fields(l, checkString(l, 1), func(f field) {
		if len(b) > MaxString {
			made(l, len(b))
		}
		if f.kind == 'x' {
			b = append(b, 0)
			return
		}
		arg++
		switch f.kind {
		case 's':
			b = append(append(b, checkString(l, arg)...), 0)
		case 'c':
			s := checkString(l, arg)
			if f.size == 0 {
				f.size = len(s)
			}
			if len(s) < f.size {
				argError(l, arg, "string too short")
			}
			b = append(b, s[:f.size]...)
		case 'f':
			b = f.put(b, uint64(math.Float32bits(float32(checkNumber(l, arg)))))
		case 'd':
			b = f.put(b, math.Float64bits(float64(checkNumber(l, arg))))
		default:
			b = f.put(b, uint64(int64(checkNumber(l, arg))))
		}
	})
	l.Push(lua.LString(b))
	return 1
}

func structUnpack(l *lua.LState) int {
	s := checkString(l, 2)
	at := max(optInt(l, 3, 1)-1, 0)
	var out []lua.LValue
	fields(l, checkString(l, 1), func(f field) {
		if f.kind == 'c' && f.size == 0 {
			n, ok := lua.LNumber(0), false
			if len(out) > 0 {
				n, ok = out[len(out)-1].(lua.LNumber)
			}
			if !ok || n < 0 || n > MaxString {
				l.RaiseError("format 'c0' needs a previous size")
			}
			f.size, out = int(n), out[:len(out)-1]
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
			out = append(out, lua.LString(b[:len(b)-1]))
		case 'c':
			out = append(out, lua.LString(b))
		case 'f':
			out = append(out, lua.LNumber(math.Float32frombits(uint32(f.get(b)))))
		case 'd':
			out = append(out, lua.LNumber(math.Float64frombits(f.get(b))))
		default:
			n := f.get(b)
			if shift := 64 - 8*f.size; f.kind >= 'a' {
				out = append(out, lua.LNumber(int64(n<<shift)>>shift))
			} else {
				out = append(out, lua.LNumber(n))
			}
		}
	})
	for _, v := range out {
		l.Push(v)
	}
	l.Push(lua.LNumber(at + 1))
	return len(out) + 1
}
