// SPDX-License-Identifier: Apache-2.0

package script

import (
	"cmp"
	"math"
)

// This file holds the helpers with which library functions read their arguments and return results.
// As in Lua, strings and numbers are converted to each other where an argument requires it.

// maxResults limits the number of arguments plus results in a call of unpack or string.byte, as in
// Redis.
const maxResults = 8000

// argCount returns the number of arguments of the running library function, plus any values that it
// has pushed.
func (l *state) argCount() int { return l.top - l.base }

// arg returns argument i, counting from 1, or Lua's nil if there is no such argument.
func (l *state) arg(i int) value {
	if i > l.argCount() {
		return value{}
	}
	return l.stack[l.base+i-1]
}

func argError(l *state, i int, text string) {
	callee := l.caller(1).label(0)
	if callee.kind == "method" { // the receiver is not counted
		i--
	}
	if i == 0 {
		l.fail("calling '%s' on bad self (%s)", callee.name, text)
	}
	l.fail("bad argument #%d to '%s' (%s)", i, cmp.Or(callee.name, "?"), text)
}

func typeError(l *state, i int, want string) {
	got := "no value"
	if i <= l.argCount() {
		got = l.arg(i).kind().String()
	}
	argError(l, i, want+" expected, got "+got)
}

func checkAny(l *state, i int) value {
	if i > l.argCount() {
		argError(l, i, "value expected")
	}
	return l.arg(i)
}

func checkTable(l *state, i int) *table {
	t := l.arg(i).table()
	if t == nil {
		typeError(l, i, "table")
	}
	return t
}

func checkFunction(l *state, i int) value {
	f := l.arg(i)
	if f.function() == nil {
		typeError(l, i, "function")
	}
	return f
}

func checkString(l *state, i int) string {
	s, ok := textOf(l.arg(i))
	if !ok {
		typeError(l, i, "string")
	}
	return s
}

func optString(l *state, i int, otherwise string) string {
	if l.arg(i).isNil() {
		return otherwise
	}
	return checkString(l, i)
}

func checkNumber(l *state, i int) float64 {
	n, ok := asNumber(l.arg(i))
	if !ok {
		typeError(l, i, "number")
	}
	return n
}

// checkInt returns argument i, truncated to a 32-bit C int.
func checkInt(l *state, i int) int { return int(int32(truncateToInt64(checkNumber(l, i)))) }

func optInt(l *state, i, otherwise int) int {
	if l.arg(i).isNil() {
		return otherwise
	}
	return checkInt(l, i)
}

// optPosition returns argument i as a 1-based position in a string of length size, or
// defaultPosition if the argument is absent. A negative position counts from the end. The result is
// clamped to the range from 0 to size+1.
func optPosition(l *state, i, defaultPosition, size int) int {
	position := int64(defaultPosition)
	if !l.arg(i).isNil() {
		position = truncateToInt64(checkNumber(l, i))
	}
	if position < 0 {
		position += int64(size) + 1
	}
	return int(min(max(position, 0), int64(size)+1))
}

// truncateToInt64 converts n to an integer, rounding toward zero. If n is out of range, it returns
// math.MinInt64 on every processor, which matches amd64.
func truncateToInt64(n float64) int64 {
	if n >= -1<<63 && n < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// result pushes v as the only result of a library function, and returns the result count 1.
func result(l *state, v value) int {
	l.push(v)
	return 1
}

func intResult(l *state, n int) int { return result(l, number(n)) }
