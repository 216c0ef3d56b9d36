// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"

	lua "github.com/yuin/gopher-lua"
)

// Arguments and results of library functions. Lua converts between strings and numbers in every
// argument; gopher-lua's Check methods refuse that, or convert by Go's rules.

// maxResults limits the arguments and results of unpack and string.byte together, as in Redis.
const maxResults = 8000

func argError(l *lua.LState, i int, text string) {
	frame, _ := l.GetStack(0)
	if _, err := l.GetInfo("n", frame, lua.LNil); err != nil || frame.Name == "(anonymous)" {
		frame.Name = "?"
	}
	l.RaiseError("bad argument #%d to '%s' (%s)", i, frame.Name, text)
}

func typeError(l *lua.LState, i int, want string) {
	got := "no value"
	if i <= l.GetTop() {
		got = l.Get(i).Type().String()
	}
	argError(l, i, want+" expected, got "+got)
}

func checkAny(l *lua.LState, i int) lua.LValue {
	if i > l.GetTop() {
		argError(l, i, "value expected")
	}
	return l.Get(i)
}

func checkTable(l *lua.LState, i int) *lua.LTable {
	t, ok := l.Get(i).(*lua.LTable)
	if !ok {
		typeError(l, i, "table")
	}
	return t
}

func checkFunction(l *lua.LState, i int) *lua.LFunction {
	f, ok := l.Get(i).(*lua.LFunction)
	if !ok {
		typeError(l, i, "function")
	}
	return f
}

func checkString(l *lua.LState, i int) string {
	s, ok := textOf(l.Get(i))
	if !ok {
		typeError(l, i, "string")
	}
	return s
}

func optString(l *lua.LState, i int, otherwise string) string {
	if l.Get(i) == lua.LNil {
		return otherwise
	}
	return checkString(l, i)
}

func checkNumber(l *lua.LState, i int) lua.LNumber {
	n, ok := asNumber(l.Get(i))
	if !ok {
		typeError(l, i, "number")
	}
	return n
}

// checkInt returns an argument that is an int in C.
func checkInt(l *lua.LState, i int) int { return int(int32(integer(checkNumber(l, i)))) }

func optInt(l *lua.LState, i, otherwise int) int {
	if l.Get(i) == lua.LNil {
		return otherwise
	}
	return checkInt(l, i)
}

// optPosition returns an argument that is a position in a string of a size, counted from its end
// if it is negative. The result is between 0 and size+1.
func optPosition(l *lua.LState, i, otherwise, size int) int {
	position := int64(otherwise)
	if l.Get(i) != lua.LNil {
		position = integer(checkNumber(l, i))
	}
	if position < 0 {
		position += int64(size) + 1
	}
	return int(min(max(position, 0), int64(size)+1))
}

// integer truncates a number. Out of range it gives what amd64 does, on every processor.
func integer(n lua.LNumber) int64 {
	if n >= -1<<63 && n < 1<<63 {
		return int64(n)
	}
	return math.MinInt64
}

// smallNumbers are converted to an interface once, since each conversion allocates.
var smallNumbers = func() (all [1024]lua.LValue) {
	for i := range all {
		all[i] = lua.LNumber(i)
	}
	return all
}()

func boxed(n lua.LNumber) lua.LValue {
	if n >= 1 && n < lua.LNumber(len(smallNumbers)) && n == lua.LNumber(int(n)) {
		return smallNumbers[int(n)]
	}
	return n
}

// result returns one value from a library function.
func result(l *lua.LState, v lua.LValue) int {
	l.Push(v)
	return 1
}

func intResult(l *lua.LState, n int) int { return result(l, boxed(lua.LNumber(n))) }
