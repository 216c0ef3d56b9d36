// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"math"
	"strconv"
	"strings"
	"unicode/utf16"
	"unicode/utf8"
)

// This file implements the cjson library. Go's encoding/json is not used, because it replaces bytes
// that are not valid UTF-8, and scripts encode values that contain such bytes.

// jsonNull represents JSON's null. Lua's nil cannot be used, because storing nil removes the entry
// from a table.
var jsonNull = value{ref: &object{kind: userdataKind}}

// maxJSON is how deep arrays and objects may be nested, as in cjson.
const maxJSON = 1000

var jsonFuncs = map[string]nativeFunc{
	"encode": func(l *state) int {
		b, err := encodeJSON(l, l.scratch, checkAny(l, 1), 0)
		if err != nil {
			raiseError(l, err)
		}
		return result(l, l.scratchString(b))
	},
	"decode": func(l *state) int {
		v, err := decodeJSON(l, checkString(l, 1))
		if err != nil {
			l.fail("%v", err)
		}
		l.push(v)
		return 1
	},
}

// arrayShape returns the largest integer key of a table, and its number of keys. ok reports whether
// all keys are positive integers.
func arrayShape(t *table) (maxKey, n int, ok bool) {
	ok = true
	for k := range t.all {
		n++
		if k.n < 1 || k.n != float64(int(k.n)) {
			ok = false
		} else {
			maxKey = max(maxKey, int(k.n))
		}
	}
	return maxKey, n, ok
}

// scalarBytes is enough buffer space for an encoded number and the punctuation around it.
const scalarBytes = 32

func encodeJSON(l *state, b []byte, v value, depth int) ([]byte, error) {
	l.step()
	if len(b) > MaxString {
		return nil, errTooLarge
	}
	b = l.grow(b, scalarBytes)
	switch v.kind() {
	case booleanKind:
		return strconv.AppendBool(b, v.isTrue()), nil
	case numberKind:
		if math.IsNaN(v.n) || math.IsInf(v.n, 0) {
			return nil, failure("Cannot serialise number: must not be NaN or Inf")
		}
		return appendNumber(b, v.n), nil
	case stringKind:
		return quoteJSON(l, b, v.s), nil
	case nilKind, userdataKind: // jsonNull is the only userdata
		return append(b, "null"...), nil
	case tableKind:
		return encodeTable(l, b, v.table(), depth)
	}
	return nil, failure(fmt.Sprintf("Cannot serialise %s: type not supported", v.kind()))
}

func encodeTable(l *state, b []byte, t *table, depth int) (_ []byte, err error) {
	if depth >= maxJSON {
		return nil, failure(fmt.Sprintf("Cannot serialise, excessive nesting (%d)", depth+1))
	}
	// As in cjson, a non-empty table with only positive integer keys is an array, and any other
	// table is an object.
	most, n, ok := arrayShape(t)
	if !ok || n == 0 {
		return encodeObject(l, b, t, depth)
	}
	if most > 10 && most > 2*n {
		return nil, failure("Cannot serialise table: excessively sparse array")
	}
	for i := range most {
		b, err = encodeJSON(l, append(b, "[,"[min(i, 1)]), t.item(i+1), depth+1)
		if err != nil {
			return nil, err
		}
	}
	return append(b, ']'), nil
}

func encodeObject(l *state, b []byte, t *table, depth int) (_ []byte, err error) {
	b = append(b, '{')
	empty := len(b)
	for k, v := range t.all {
		name, ok := textOf(k)
		if !ok {
			return nil, failure("Cannot serialise table: table key must be a number or string")
		}
		if len(b) > empty {
			b = append(b, ',')
		}
		b, err = encodeJSON(l, append(quoteJSON(l, b, name), ':'), v, depth+1)
		if err != nil {
			return nil, err
		}
	}
	return append(b, '}'), nil
}

// quoteJSON appends s as a JSON string. It grows the buffer piece by piece, because escaping can
// make a string up to six times as long.
func quoteJSON(l *state, b []byte, s string) []byte {
	const piece, longestEscape = 1024, 6
	b = append(l.grow(b, len(s)+2), '"')
	for s != "" {
		n := min(len(s), piece)
		l.account(n)
		b = escapeJSON(l.grow(b, longestEscape*n), s[:n])
		s = s[n:]
	}
	return append(b, '"')
}

func escapeJSON(b []byte, s string) []byte {
	const digits = "0123456789abcdef"
	for i := range len(s) {
		switch c := s[i]; {
		case c == '"', c == '\\', c == '/':
			b = append(b, '\\', c)
		case c >= ' ' && c != 0x7f:
			b = append(b, c)
		default:
			if j := strings.IndexByte("\b\t\n\f\r", c); j >= 0 {
				b = append(b, '\\', "btnfr"[j])
			} else {
				b = append(b, '\\', 'u', '0', '0', digits[c>>4], digits[c&15])
			}
		}
	}
	return b
}

func decodeJSON(l *state, s string) (value, error) {
	d := jsonDecoder{l: l, s: s}
	v, err := d.value(0)
	if d.skipSpace(); err == nil && d.at < len(d.s) {
		return value{}, d.syntaxError("the end")
	}
	return v, err
}

// A jsonDecoder parses JSON into Lua values.
type jsonDecoder struct {
	l  *state
	s  string
	at int
}

func (d *jsonDecoder) syntaxError(want string) error {
	found := "T_END"
	if d.at < len(d.s) {
		found = fmt.Sprintf("%.20q", d.s[d.at:])
	}
	return failure(fmt.Sprintf("Expected %s but found %s at character %d", want, found, d.at+1))
}

func (d *jsonDecoder) skipSpace() {
	for d.at < len(d.s) && d.s[d.at] <= ' ' && strings.IndexByte(" \t\r\n", d.s[d.at]) >= 0 {
		d.at++
	}
}

// take skips white space, and then consumes s if s comes next. It reports whether s was consumed.
func (d *jsonDecoder) take(s string) bool {
	d.skipSpace()
	if d.at == len(d.s) || d.s[d.at] != s[0] || !strings.HasPrefix(d.s[d.at:], s) {
		return false
	}
	d.at += len(s)
	return true
}

func (d *jsonDecoder) value(depth int) (value, error) {
	d.l.step()
	switch {
	case d.take(`"`):
		s, err := d.text()
		return str(s), err
	case depth >= maxJSON && (d.take("[") || d.take("{")):
		return value{}, failure(fmt.Sprintf("Found too many nested data structures (%d) at character %d", depth+1, d.at))
	case d.take("null"):
		return jsonNull, nil
	case d.take("true"):
		return boolean(true), nil
	case d.take("false"):
		return boolean(false), nil
	case d.take("["):
		return d.array(depth)
	case d.take("{"):
		return d.object(depth)
	}
	return d.number()
}

// number parses a number. Like cjson, it accepts more than JSON allows: hexadecimal numbers, and
// Infinity and NaN, which Python's json module writes.
func (d *jsonDecoder) number() (value, error) {
	token := d.s[d.at:]
	if end := strings.IndexFunc(token, endsNumber); end >= 0 {
		token = token[:end]
	}
	n, ok := numberOf(token)
	if !ok || token[0] == '.' {
		return value{}, d.syntaxError("value")
	}
	d.at += len(token)
	return number(n), nil
}

func endsNumber(r rune) bool { return r <= ' ' || r == ',' || r == ']' || r == '}' }

func (d *jsonDecoder) array(depth int) (value, error) {
	t := d.l.newTable(0, 0)
	if d.take("]") {
		return t.value(), nil
	}
	for i := 1; ; i++ {
		v, err := d.value(depth + 1)
		if err != nil {
			return value{}, err
		}
		t.setItem(i, v)
		switch {
		case d.take("]"):
			return t.value(), nil
		case !d.take(","):
			return value{}, d.syntaxError("comma or array end")
		}
	}
}

func (d *jsonDecoder) object(depth int) (value, error) {
	t := d.l.newTable(0, 0)
	if d.take("}") {
		return t.value(), nil
	}
	for {
		if !d.take(`"`) {
			return value{}, d.syntaxError("object key string")
		}
		name, err := d.text()
		if err != nil {
			return value{}, err
		}
		if !d.take(":") {
			return value{}, d.syntaxError("colon")
		}
		v, err := d.value(depth + 1)
		if err != nil {
			return value{}, err
		}
		d.l.checkTableGrowth(t, str(name))
		t.setField(name, v)
		switch {
		case d.take("}"):
			return t.value(), nil
		case !d.take(","):
			return value{}, d.syntaxError("comma or object end")
		}
	}
}

// text parses a string whose opening quote has been consumed.
func (d *jsonDecoder) text() (string, error) {
	from := d.at
	// Fast path: a string without escapes is a substring of the input.
	for ; d.at < len(d.s) && d.s[d.at] != '\\'; d.at++ {
		if d.s[d.at] == '"' {
			d.at++
			// A run whose memory is being measured copies the string, because a substring would
			// keep the whole input in memory.
			if d.l.meter.heavy {
				d.l.account(d.at - from)
				return strings.Clone(d.s[from : d.at-1]), nil
			}
			return d.s[from : d.at-1], nil
		}
	}
	// Slow path: decode the escapes into a new buffer.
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
			return "", d.syntaxError("escape")
		}
		c = d.s[d.at]
		d.at++
		switch i := strings.IndexByte(`"\/bfnrt`, c); {
		case i >= 0:
			b = append(b, "\"\\/\b\f\n\r\t"[i])
		case c == 'u':
			r, ok := d.codeUnit()
			if ok && utf16.IsSurrogate(r) && strings.HasPrefix(d.s[d.at:], `\u`) {
				d.at += 2
				var low rune
				low, ok = d.codeUnit()
				r = utf16.DecodeRune(r, low)
				ok = ok && r != utf8.RuneError
			}
			if !ok || utf16.IsSurrogate(r) {
				return "", d.syntaxError("unicode escape")
			}
			b = utf8.AppendRune(b, r)
		default:
			return "", d.syntaxError("escape")
		}
	}
	return "", d.syntaxError("string end")
}

// codeUnit parses the four hexadecimal digits of a \u escape.
func (d *jsonDecoder) codeUnit() (rune, bool) {
	if d.at+4 > len(d.s) {
		return 0, false
	}
	n, err := strconv.ParseUint(d.s[d.at:d.at+4], 16, 16)
	d.at += 4
	return rune(n), err == nil
}
