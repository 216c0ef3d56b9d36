// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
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

// textOf converts a string or a number to text.
func textOf(v lua.LValue) (string, bool) {
	switch v := v.(type) {
	case lua.LString:
		return string(v), true
	case lua.LNumber:
		return number(v), true
	}
	return "", false
}

// asNumber converts a number, or a string that is one.
func asNumber(v lua.LValue) (lua.LNumber, bool) {
	switch v := v.(type) {
	case lua.LNumber:
		return v, true
	case lua.LString:
		return numberOf(string(v))
	}
	return 0, false
}

const spaces = " \t\n\v\f\r"

// numberOf reads a number as C's strtod does.
func numberOf(s string) (lua.LNumber, bool) {
	s = strings.Trim(s, spaces)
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
	var n lua.LNumber
	var ok bool
	if base := optInt(l, 2, 10); base == 10 {
		n, ok = asNumber(checkAny(l, 1))
	} else {
		s := checkString(l, 1)
		if base < 2 || base > 36 {
			argError(l, 2, "base out of range")
		}
		n, ok = unsignedOf(s, base)
	}
	if !ok {
		return result(l, lua.LNil)
	}
	return result(l, boxed(n))
}

// unsignedOf reads a number as C's strtoul does: a negative one wraps around, and a large one
// is the largest.
func unsignedOf(s string, base int) (lua.LNumber, bool) {
	s, negative := strings.CutPrefix(strings.Trim(s, spaces), "-")
	if !negative {
		s = strings.TrimPrefix(s, "+")
	}
	if base == 16 && len(s) > 2 && strings.EqualFold(s[:2], "0x") {
		s = s[2:]
	}
	n, err := strconv.ParseUint(s, base, 64)
	if negative && err == nil {
		n = -n
	}
	return lua.LNumber(n), err == nil || errors.Is(err, strconv.ErrRange)
}

// conversion matches the beginning of a conversion in a format, up to its letter.
var conversion = regexp.MustCompile(`^%([-+ #0]*)([0-9]{0,2})(?:\.([0-9]{0,2}))?`)

// formatted is string.format.
func formatted(l *lua.LState) int {
	f, arg := checkString(l, 1), 1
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
		return fmt.Sprintf(m[0]+"d", integer(checkNumber(l, arg)))
	case 'u':
		return unsigned(m[0]+"d", checkNumber(l, arg))
	case 'o', 'x', 'X':
		return unsigned(m[0]+string(letter), checkNumber(l, arg))
	case 'e', 'E', 'f', 'g', 'G':
		n := float64(checkNumber(l, arg))
		if !math.IsInf(n, 0) && n == n {
			if letter|0x20 == 'g' && !precise {
				m[0] += ".6"
			}
			return fmt.Sprintf(m[0]+string(letter), n)
		}
		s = format(n, 0)
		if n > 0 && strings.Contains(m[1], "+") {
			s = "+" + s
		}
		if letter < 'a' {
			s = strings.ToUpper(s)
		}
	case 'c':
		s = string([]byte{byte(checkInt(l, arg))})
	case 'q':
		return `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`).Replace(checkString(l, arg)) + `"`
	case 's':
		s = checkString(l, arg)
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

// unsigned formats a number by a conversion of Go, without the signs and the prefix of zero that C
// leaves out.
func unsigned(conversion string, n lua.LNumber) string {
	u := uint64(integer(n))
	if n >= 1<<63 && n < 1<<64 {
		u = uint64(n)
	}
	conversion = strings.ReplaceAll(strings.ReplaceAll(conversion, "+", ""), " ", "")
	if u == 0 {
		conversion = strings.ReplaceAll(conversion, "#", "")
	}
	return fmt.Sprintf(conversion, u)
}
