// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"

	lua "github.com/yuin/gopher-lua"
)

// cjson. The standard library's package would replace bytes that are not UTF-8, which occur in
// values that scripts pack.

// jsonNull represents null: a nil would remove the entry from its table.
var jsonNull = &lua.LUserData{}

// maxJSON is how deep arrays and objects may be nested, as in cjson.
const maxJSON = 1000

// decodedCap is the initial capacity of decoded tables. Most are small, and gopher-lua's default
// takes more than 2 KiB for each.
const decodedCap = 4

var jsonFuncs = map[string]lua.LGFunction{
	"encode": func(l *lua.LState) int {
		var b strings.Builder
		if err := encode(l, &b, checkAny(l, 1), 0); err != nil {
			raiseError(l, err)
		}
		l.Push(lua.LString(b.String()))
		return 1
	},
	"decode": func(l *lua.LState) int {
		v, err := decode(l, checkString(l, 1))
		if err != nil {
			l.RaiseError("%v", err)
		}
		l.Push(v)
		return 1
	},
}

// sequence reports whether all keys of a table are numbers from 1 on, with the largest one and
// how many there are.
func sequence(t *lua.LTable) (most, n int, ok bool) {
	ok = true
	t.ForEach(func(k, _ lua.LValue) {
		i, isNumber := k.(lua.LNumber)
		if n++; !isNumber || i != lua.LNumber(int(i)) || i < 1 {
			ok = false
			return
		}
		most = max(most, int(i))
	})
	return most, n, ok
}

func encode(l *lua.LState, b *strings.Builder, v lua.LValue, depth int) error {
	step(l)
	if b.Len() > MaxString {
		return errTooLarge
	}
	switch v := v.(type) {
	case lua.LBool:
		b.WriteString(strconv.FormatBool(bool(v)))
	case lua.LNumber:
		if v != v || v-v != 0 {
			return failure("Cannot serialise number: must not be NaN or Inf")
		}
		b.WriteString(number(v))
	case lua.LString:
		quote(b, string(v))
	case *lua.LNilType:
		b.WriteString("null")
	case *lua.LUserData:
		if v != jsonNull {
			return failure("Cannot serialise userdata: type not supported")
		}
		b.WriteString("null")
	case *lua.LTable:
		return encodeTable(l, b, v, depth)
	default:
		return failure(fmt.Sprintf("Cannot serialise %s: type not supported", v.Type()))
	}
	return nil
}

func encodeTable(l *lua.LState, b *strings.Builder, t *lua.LTable, depth int) (err error) {
	if depth >= maxJSON {
		return failure(fmt.Sprintf("Cannot serialise, excessive nesting (%d)", depth+1))
	}
	if most, n, ok := sequence(t); ok && n > 0 {
		if most > 10 && most > 2*n {
			return failure("Cannot serialise table: excessively sparse array")
		}
		for i := range most {
			b.WriteByte("[,"[min(i, 1)])
			if err := encode(l, b, t.RawGetInt(i+1), depth+1); err != nil {
				return err
			}
		}
		b.WriteByte(']')
		return nil
	}
	b.WriteByte('{')
	first := true
	inOrder(t, func(k, v lua.LValue) {
		if err != nil {
			return
		}
		name, ok := textOf(k)
		if !ok {
			err = failure("Cannot serialise table: table key must be a number or string")
			return
		}
		if !first {
			b.WriteByte(',')
		}
		first = false
		quote(b, name)
		b.WriteByte(':')
		err = encode(l, b, v, depth+1)
	})
	b.WriteByte('}')
	return err
}

func quote(b *strings.Builder, s string) {
	b.WriteByte('"')
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"', c == '\\', c == '/':
			b.WriteByte('\\')
			b.WriteByte(c)
		case c >= ' ' && c != 0x7f:
			b.WriteByte(c)
		default:
			if j := strings.IndexByte("\b\t\n\f\r", c); j >= 0 {
				b.WriteByte('\\')
				b.WriteByte("btnfr"[j])
				continue
			}
			fmt.Fprintf(b, `\u%04x`, c)
		}
	}
	b.WriteByte('"')
}

func decode(l *lua.LState, s string) (lua.LValue, error) {
	d := decoder{l: l, s: s}
	v, err := d.value(0)
	if d.space(); err == nil && d.at < len(d.s) {
		return nil, d.bad("the end")
	}
	return v, err
}

// A decoder reads JSON.
type decoder struct {
	l  *lua.LState
	s  string
	at int
}

func (d *decoder) bad(want string) error {
	found := "T_END"
	if d.at < len(d.s) {
		found = fmt.Sprintf("%.20q", d.s[d.at:])
	}
	return failure(fmt.Sprintf("Expected %s but found %s at character %d", want, found, d.at+1))
}

func (d *decoder) space() {
	for d.at < len(d.s) && strings.IndexByte(" \t\r\n", d.s[d.at]) >= 0 {
		d.at++
	}
}

// take consumes a text if it comes next.
func (d *decoder) take(s string) bool {
	d.space()
	if !strings.HasPrefix(d.s[d.at:], s) {
		return false
	}
	d.at += len(s)
	return true
}

func (d *decoder) value(depth int) (lua.LValue, error) {
	step(d.l)
	switch {
	case depth >= maxJSON && (d.take("[") || d.take("{")):
		return nil, failure(fmt.Sprintf("Found too many nested data structures (%d) at character %d", depth+1, d.at))
	case d.take("null"):
		return jsonNull, nil
	case d.take("true"):
		return lua.LTrue, nil
	case d.take("false"):
		return lua.LFalse, nil
	case d.take("["):
		return d.array(depth)
	case d.take("{"):
		return d.object(depth)
	case d.take(`"`):
		s, err := d.text()
		return lua.LString(s), err
	}
	return d.number()
}

// number accepts more than JSON has, as cjson does: hexadecimal numbers, and Infinity and NaN,
// which Python's json module writes.
func (d *decoder) number() (lua.LValue, error) {
	token := d.s[d.at:]
	if end := strings.IndexFunc(token, endsNumber); end >= 0 {
		token = token[:end]
	}
	n, ok := numberOf(token)
	if !ok || token[0] == '.' {
		return nil, d.bad("value")
	}
	d.at += len(token)
	return n, nil
}

func endsNumber(r rune) bool { return r <= ' ' || r == ',' || r == ']' || r == '}' }

func (d *decoder) array(depth int) (lua.LValue, error) {
	t := d.l.CreateTable(decodedCap, 0)
	if d.take("]") {
		return t, nil
	}
	for {
		v, err := d.value(depth + 1)
		if err != nil {
			return nil, err
		}
		t.Append(v)
		switch {
		case d.take("]"):
			return t, nil
		case !d.take(","):
			return nil, d.bad("comma or array end")
		}
	}
}

func (d *decoder) object(depth int) (lua.LValue, error) {
	t := d.l.CreateTable(0, decodedCap)
	if d.take("}") {
		return t, nil
	}
	for {
		if !d.take(`"`) {
			return nil, d.bad("object key string")
		}
		name, err := d.text()
		if err != nil {
			return nil, err
		}
		if !d.take(":") {
			return nil, d.bad("colon")
		}
		v, err := d.value(depth + 1)
		if err != nil {
			return nil, err
		}
		t.RawSetString(name, v)
		switch {
		case d.take("}"):
			return t, nil
		case !d.take(","):
			return nil, d.bad("comma or object end")
		}
	}
}

// text reads a string after its opening quote.
func (d *decoder) text() (string, error) {
	from := d.at
	for ; d.at < len(d.s) && d.s[d.at] != '\\'; d.at++ {
		if d.s[d.at] == '"' {
			d.at++
			return d.s[from : d.at-1], nil
		}
	}
	b := []byte(d.s[from:d.at])
	for d.at < len(d.s) {
		c := d.s[d.at]
		d.at++
		switch {
		case c == '"':
			return string(b), nil
		case c != '\\':
			b = append(b, c)
			continue
		case d.at == len(d.s):
			return "", d.bad("escape")
		}
		c = d.s[d.at]
		d.at++
		switch i := strings.IndexByte(`"\/bfnrt`, c); {
		case i >= 0:
			b = append(b, "\"\\/\b\f\n\r\t"[i])
		case c == 'u':
			r, ok := d.unit()
			if ok && utf16.IsSurrogate(r) && strings.HasPrefix(d.s[d.at:], `\u`) {
				d.at += 2
				var low rune
				low, ok = d.unit()
				r = utf16.DecodeRune(r, low)
				ok = ok && r != utf8.RuneError
			}
			if !ok || utf16.IsSurrogate(r) {
				return "", d.bad("unicode escape")
			}
			b = utf8.AppendRune(b, r)
		default:
			return "", d.bad("escape")
		}
	}
	return "", d.bad("string end")
}

// unit reads four hexadecimal digits.
func (d *decoder) unit() (rune, bool) {
	if d.at+4 > len(d.s) {
		return 0, false
	}
	n, err := strconv.ParseUint(d.s[d.at:d.at+4], 16, 16)
	d.at += 4
	return rune(n), err == nil
}
