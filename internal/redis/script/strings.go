// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strings"
)

// stringFuncs is the string library. Its functions work on bytes, as in the C locale.
var stringFuncs = map[string]nativeFunc{
	"find":    func(l *state) int { return find(l, true) },
	"match":   func(l *state) int { return find(l, false) },
	"gmatch":  gmatch,
	"gfind":   gmatch,
	"gsub":    gsub,
	"format":  stringFormat,
	"len":     func(l *state) int { return intResult(l, len(checkString(l, 1))) },
	"sub":     stringSub,
	"byte":    stringByte,
	"char":    stringChar,
	"rep":     stringRep,
	"reverse": transformed(slices.Reverse[[]byte]),
	"upper":   transformed(func(b []byte) { flipCase(b, 'a', 'z') }),
	"lower":   transformed(func(b []byte) { flipCase(b, 'A', 'Z') }),
}

// substring returns the part of s between two inclusive, 1-based positions, as returned by
// optPosition.
func substring(s string, from, to int) string {
	from, to = max(from, 1), min(to, len(s))
	if from > to {
		return ""
	}
	return s[from-1 : to]
}

func stringSub(l *state) int {
	s := checkString(l, 1)
	checkNumber(l, 2)
	from, to := optPosition(l, 2, 1, len(s)), optPosition(l, 3, -1, len(s))
	return result(l, l.substringValue(substring(s, from, to)))
}

func stringByte(l *state) int {
	s := checkString(l, 1)
	from := optPosition(l, 2, 1, len(s))
	s = substring(s, from, optPosition(l, 3, from, len(s)))
	if len(s)+l.argCount() > maxResults {
		l.fail("stack overflow (string slice too long)")
	}
	for i := range len(s) {
		l.push(number(s[i]))
	}
	return len(s)
}

func stringChar(l *state) int {
	b := make([]byte, l.argCount())
	for i := range b {
		c := checkInt(l, i+1)
		if c < 0 || c > 255 {
			argError(l, i+1, "invalid value")
		}
		b[i] = byte(c)
	}
	return result(l, l.newString(b))
}

func stringRep(l *state) int {
	s, n := checkString(l, 1), checkInt(l, 2)
	if len(s) == 0 || n <= 0 {
		return result(l, str(""))
	}
	n = min(n, MaxString/len(s)+1) // cap n so that the product below cannot overflow
	l.accountString(n * len(s))
	return result(l, str(strings.Repeat(s, n)))
}

// transformed returns a library function that applies change to a copy of its string argument.
func transformed(change func([]byte)) nativeFunc {
	return func(l *state) int {
		s := checkString(l, 1)
		l.accountString(len(s))
		b := append(l.scratch, s...)
		change(b)
		return result(l, l.scratchString(b))
	}
}

func flipCase(b []byte, first, last byte) {
	for i, c := range b {
		if c >= first && c <= last {
			b[i] = c ^ 0x20
		}
	}
}
