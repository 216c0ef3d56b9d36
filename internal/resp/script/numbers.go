// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// Numbers and strings are converted to each other as C does, whose rules Lua follows;
// gopher-lua follows those of Go.

// number formats a number as C's %.14g does.
func number(n lua.LNumber) string { return format(float64(n), 14) }

func format(f float64, digits int) string {
	switch {
	case math.IsNaN(f):
		return "-nan"
	case math.IsInf(f, 0):
		return strings.ToLower(strings.TrimPrefix(strconv.FormatFloat(f, 'g', -1, 64), "+"))
	case f == 0 && math.Signbit(f):
		return "-0"
	case f == math.Trunc(f) && math.Abs(f) < 1e14:
		return strconv.FormatInt(int64(f), 10)
	}
	return strconv.FormatFloat(f, 'g', digits, 64)
}

func toString(l *lua.LState) int {
	v := l.CheckAny(1)
	if n, ok := v.(lua.LNumber); ok {
		l.Push(lua.LString(number(n)))
		return 1
	}
	l.Push(l.ToStringMeta(v))
	return 1
}

// numberOf reads a number as C's strtod does.
func numberOf(s string) (lua.LNumber, bool) {
	s = strings.Trim(s, " \t\n\v\f\r")
	if digits := strings.TrimLeft(s, "+-"); len(digits) > 2 && len(s)-len(digits) <= 1 {
		switch {
		case digits[0] == '0' && digits[1]|0x20 == 'x' && !strings.ContainsAny(digits, "pP"):
			s += "p0" // Go requires the exponent
		case strings.EqualFold(digits, "nan"):
			s = digits // Go refuses the sign
		}
	}
	f, err := strconv.ParseFloat(s, 64)
	return lua.LNumber(f), (err == nil || math.IsInf(f, 0)) && !strings.Contains(s, "_")
}

func toNumber(l *lua.LState) int {
	v, base := l.CheckAny(1), l.OptInt(2, 10)
	switch s := v.(type) {
	case lua.LNumber:
		if base == 10 {
			l.Push(s)
			return 1
		}
		v = lua.LString(number(s))
	case lua.LString:
	default:
		l.Push(lua.LNil)
		return 1
	}
	n, ok := numberOf(string(v.(lua.LString)))
	if base != 10 {
		if base < 2 || base > 36 {
			l.ArgError(2, "base out of range")
		}
		i, err := strconv.ParseInt(strings.TrimSpace(string(v.(lua.LString))), base, 64)
		n, ok = lua.LNumber(i), err == nil
	}
	if !ok {
		l.Push(lua.LNil)
		return 1
	}
	l.Push(n)
	return 1
}

// boundName is the global function that converts the bounds of numeric loops: Lua accepts
// strings there, gopher-lua does not. Scripts cannot name it.
const boundName = "\x00bound"

func loopBound(l *lua.LState) int {
	l.Push(numeric(l.Get(1)))
	return 1
}

// numeric converts a string that is a number, and returns other values as they are.
func numeric(v lua.LValue) lua.LValue {
	if s, ok := v.(lua.LString); ok {
		if n, ok := numberOf(string(s)); ok {
			return n
		}
	}
	return v
}

// conversion matches the beginning of a conversion in a format, up to its letter.
var conversion = regexp.MustCompile(`^%([-+ #0]*)([0-9]{0,2})(?:\.([0-9]{0,2}))?`)

// formatted is string.format.
func formatted(l *lua.LState) int {
	f, arg := l.CheckString(1), 1
	var b strings.Builder
	for i := 0; i < len(f); i++ {
		if f[i] != '%' || strings.HasPrefix(f[i:], "%%") {
			if b.WriteByte(f[i]); f[i] == '%' {
				i++
			}
			continue
		}
		m := conversion.FindStringSubmatch(f[i:])
		if i += len(m[0]); i == len(f) {
			l.RaiseError("invalid option '%%' to 'format'")
		}
		arg++
		b.WriteString(converted(l, arg, f[i], m))
		made(l, b.Len())
	}
	l.Push(lua.LString(b.String()))
	return 1
}

// converted formats an argument; m has the flags, the width and the precision of the
// conversion.
func converted(l *lua.LState, arg int, letter byte, m []string) string {
	precise := strings.Contains(m[0], ".")
	var s string
	switch letter {
	case 'd', 'i':
		return fmt.Sprintf(m[0]+"d", int64(l.CheckNumber(arg)))
	case 'u':
		return fmt.Sprintf(m[0]+"d", uint64(int64(l.CheckNumber(arg))))
	case 'o', 'x', 'X':
		return fmt.Sprintf(m[0]+string(letter), uint64(int64(l.CheckNumber(arg))))
	case 'e', 'E', 'f', 'g', 'G':
		n := float64(l.CheckNumber(arg))
		if !math.IsInf(n, 0) && n == n {
			if letter|0x20 == 'g' && !precise {
				m[0] += ".6"
			}
			return fmt.Sprintf(m[0]+string(letter), n)
		}
		s = format(n, 0)
	case 'c':
		s = string([]byte{byte(l.CheckNumber(arg))})
	case 'q':
		return `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`).Replace(l.CheckString(arg)) + `"`
	case 's':
		var ok bool
		if s, ok = textOf(l.Get(arg)); !ok {
			l.TypeError(arg, lua.LTString)
		}
		if most, _ := strconv.Atoi(m[3]); precise && len(s) > most {
			s = s[:most]
		}
	default:
		l.RaiseError("invalid option '%%%c' to 'format'", letter)
	}
	width, _ := strconv.Atoi(m[2])
	room := strings.Repeat(" ", max(width-len(s), 0))
	if strings.Contains(m[1], "-") {
		return s + room
	}
	return room + s
}

// integerArguments has, by library and function, the position from which on all arguments are
// integers. Lua accepts strings there, such as those of ARGV; gopher-lua does not.
var integerArguments = map[string]map[string]int{
	"_G":       {"unpack": 2, "tonumber": 2},
	"string":   {"sub": 2, "rep": 2, "byte": 2, "char": 1, "find": 3, "match": 3, "gsub": 4},
	"table":    {"concat": 3, "remove": 2},
	"bit":      {"tohex": 2},
	"cmsgpack": {"unpack_one": 2, "unpack_limit": 2},
	"struct":   {"unpack": 3},
}

// acceptStrings makes the functions of a library convert their integerArguments.
func acceptStrings(library string, t *lua.LTable) {
	for name, first := range integerArguments[library] {
		f := t.RawGetString(name).(*lua.LFunction)
		strict := f.GFunction
		f.GFunction = func(l *lua.LState) int {
			for i := first; i <= l.GetTop(); i++ {
				l.Replace(i, numeric(l.Get(i)))
			}
			return strict(l)
		}
	}
}
