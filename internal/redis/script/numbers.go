// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"

	"lateral/internal/redis/wire"
)

// Numbers and strings are converted to each other as C does, whose rules Lua follows.

// luaDigits is how many significant digits Lua gives a number as a string.
const luaDigits = 14

// appendNumber formats a number as C's %g does.
func appendNumber(b []byte, f float64) []byte {
	switch {
	case math.IsNaN(f):
		return append(b, "-nan"...)
	case math.IsInf(f, 1):
		return append(b, "inf"...)
	case math.IsInf(f, -1):
		return append(b, "-inf"...)
	case f == 0 && math.Signbit(f):
		return append(b, "-0"...)
	case f == math.Trunc(f) && math.Abs(f) < 1e14:
		return strconv.AppendInt(b, int64(f), 10)
	}
	return strconv.AppendFloat(b, f, 'g', luaDigits, 64)
}

func numberText(n float64) string { return string(appendNumber(make([]byte, 0, 32), n)) }

func (l *state) numberString(n float64) value {
	return l.newString(appendNumber(make([]byte, 0, 32), n))
}

// commandWord converts a number for a command. Unlike Lua's own conversion it loses no digit, and an integer has
// neither an exponent nor the sign of a negative zero, so that commands take it as one.
func (l *state) commandWord(n float64) value {
	b := make([]byte, 0, 32)
	switch {
	case math.IsNaN(n):
		return l.numberString(n)
	case n == math.Trunc(n) && math.Abs(n) < 1<<53:
		return l.newString(strconv.AppendInt(b, int64(n), 10))
	}
	return l.newString(wire.AppendDouble(b, n))
}

// textOf converts a string or a number to text.
func textOf(v value) (string, bool) {
	if v.isNumber() {
		return numberText(v.n), true
	}
	return v.s, v.isString()
}

// asNumber converts a number, or a string that is one.
func asNumber(v value) (float64, bool) {
	if v.isString() {
		return numberOf(v.s)
	}
	return v.n, v.isNumber()
}

// parseDigits reads a text of nothing but digits, few enough to be exact.
func parseDigits(s string) (n int64, ok bool) {
	if s == "" || len(s) > 15 {
		return 0, false
	}
	for _, c := range []byte(s) {
		if c < '0' || c > '9' {
			return 0, false
		}
		n = 10*n + int64(c-'0')
	}
	return n, true
}

const spaces = " \t\n\v\f\r"

// numberOf reads a number as C's strtod does.
func numberOf(s string) (float64, bool) {
	if n, ok := parseDigits(s); ok {
		return float64(n), true
	}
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
	return f, (err == nil || math.IsInf(f, 0)) && !strings.Contains(s, "_")
}

func toNumber(l *state) int {
	var n float64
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
		return result(l, value{})
	}
	return result(l, number(n))
}

// unsignedOf reads a number as C's strtoul does: a negative one wraps around, and a large one
// is the largest.
func unsignedOf(s string, base int) (float64, bool) {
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
	return float64(n), err == nil || errors.Is(err, strconv.ErrRange)
}

// conversion matches the beginning of a conversion in a format, up to its letter.
var conversion = regexp.MustCompile(`^%([-+ #0]*)([0-9]{0,2})(?:\.([0-9]{0,2}))?`)

// stringFormat is string.format.
func stringFormat(l *state) int {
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
			l.fail("invalid option '%%' to 'format'")
		}
		arg++
		b.WriteString(formatArgument(l, arg, f[i], m))
		l.accountString(b.Len())
	}
	l.push(str(b.String()))
	return 1
}

// formatArgument formats an argument; m has the flags, the width and the precision of the
// conversion.
func formatArgument(l *state, arg int, letter byte, m []string) string {
	precise := strings.Contains(m[0], ".")
	var s string
	switch letter {
	case 'd', 'i':
		return fmt.Sprintf(m[0]+"d", truncateToInt64(checkNumber(l, arg)))
	case 'u':
		return formatUnsigned(m[0]+"d", checkNumber(l, arg))
	case 'o', 'x', 'X':
		return formatUnsigned(m[0]+string(letter), checkNumber(l, arg))
	case 'e', 'E', 'f', 'g', 'G':
		n := checkNumber(l, arg)
		if !math.IsInf(n, 0) && n == n {
			if letter|0x20 == 'g' && !precise {
				m[0] += ".6"
			}
			return fmt.Sprintf(m[0]+string(letter), n)
		}
		s = numberText(n)
		if n > 0 && strings.Contains(m[1], "+") {
			s = "+" + s
		}
		if letter < 'a' {
			s = strings.ToUpper(s)
		}
	case 'c':
		s = string([]byte{byte(checkInt(l, arg))})
	case 'q':
		s = checkString(l, arg)
		l.accountString(len(s) + 3*strings.Count(s, "\x00"))
		return `"` + strings.NewReplacer(`"`, `\"`, `\`, `\\`, "\n", "\\\n", "\r", `\r`, "\x00", `\000`).Replace(s) + `"`
	case 's':
		s = checkString(l, arg)
		if most, _ := strconv.Atoi(m[3]); precise && len(s) > most {
			s = s[:most]
		}
	default:
		l.fail("invalid option '%%%c' to 'format'", letter)
	}
	width, _ := strconv.Atoi(m[2])
	room := strings.Repeat(" ", max(width-len(s), 0))
	if strings.Contains(m[1], "-") {
		return s + room
	}
	return room + s
}

// formatUnsigned formats a number by a conversion of Go, without the signs and the prefix of zero that C
// leaves out.
func formatUnsigned(conversion string, n float64) string {
	u := uint64(truncateToInt64(n))
	if n >= 1<<63 && n < 1<<64 {
		u = uint64(n)
	}
	conversion = strings.ReplaceAll(strings.ReplaceAll(conversion, "+", ""), " ", "")
	if u == 0 {
		conversion = strings.ReplaceAll(conversion, "#", "")
	}
	return fmt.Sprintf(conversion, u)
}
