// SPDX-License-Identifier: Apache-2.0

package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// baseFuncs are the functions of the base library that scripts have. The others read files, load
// packages, access other functions' variables, or print.
var baseFuncs = map[string]lua.LGFunction{
	"assert":         assert,
	"collectgarbage": func(l *lua.LState) int { return intResult(l, 0) },
	"getmetatable":   getMetatable,
	"ipairs":         func(l *lua.LState) int { return iterate(l, nextItemFunc, smallNumbers[0]) },
	"pairs":          func(l *lua.LState) int { return iterate(l, nextFunc, lua.LNil) },
	"pcall":          pcall,
	"xpcall":         xpcall,
	"rawequal":       func(l *lua.LState) int { return result(l, lua.LBool(checkAny(l, 1) == checkAny(l, 2))) },
	"rawget":         func(l *lua.LState) int { return result(l, checkTable(l, 1).RawGet(checkAny(l, 2))) },
	"rawset":         rawSet,
	"select":         selectFrom,
	"setmetatable":   setMetatable,
	"tonumber":       toNumber,
	"tostring":       toString,
	"type":           func(l *lua.LState) int { return result(l, lua.LString(checkAny(l, 1).Type().String())) },
	"unpack":         unpackTable,
}

var (
	nextFunc     = native(next)
	nextItemFunc = native(nextItem)
)

func assert(l *lua.LState) int {
	if lua.LVIsFalse(checkAny(l, 1)) {
		l.RaiseError("%s", optString(l, 2, "assertion failed!"))
	}
	return l.GetTop()
}

func getMetatable(l *lua.LState) int {
	v := checkAny(l, 1)
	if v.Type() == lua.LTString || metatableOf(v) != nil {
		return result(l, l.GetMetatable(v))
	}
	return result(l, lua.LNil)
}

func setMetatable(l *lua.LState) int {
	t, meta := checkTable(l, 1), l.Get(2)
	if l.GetTop() < 2 || (meta != lua.LNil && meta.Type() != lua.LTTable) {
		argError(l, 2, "nil or table expected")
	}
	if metamethod(t, lua.LNil, "__metatable") != lua.LNil {
		l.RaiseError("cannot change a protected metatable")
	}
	t.Metatable = meta
	return result(l, t)
}

// iterate returns what a for loop over the first argument needs.
func iterate(l *lua.LState, iterator *lua.LFunction, start lua.LValue) int {
	t := checkTable(l, 1)
	l.Push(iterator)
	l.Push(t)
	l.Push(start)
	return 3
}

func next(l *lua.LState) int {
	k, v := nextEntry(checkTable(l, 1), l.Get(2))
	l.Push(k)
	if k == lua.LNil {
		return 1
	}
	l.Push(v)
	return 2
}

func nextItem(l *lua.LState) int {
	t, i := checkTable(l, 1), checkInt(l, 2)+1
	v := item(t, i)
	if v == lua.LNil {
		return 0
	}
	l.Push(boxed(lua.LNumber(i)))
	l.Push(v)
	return 2
}

func rawSet(l *lua.LState) int {
	t := checkTable(l, 1)
	l.RawSet(t, checkAny(l, 2), checkAny(l, 3))
	return result(l, t)
}

func selectFrom(l *lua.LState) int {
	values := l.GetTop() - 1
	if s, ok := l.Get(1).(lua.LString); ok && strings.HasPrefix(string(s), "#") {
		return intResult(l, values)
	}
	first := checkInt(l, 1)
	if first < 0 {
		first += values + 1
	}
	if first < 1 {
		argError(l, 1, "index out of range")
	}
	return max(values-first+1, 0)
}

func unpackTable(l *lua.LState) int {
	t := checkTable(l, 1)
	from, to := optInt(l, 2, 1), optInt(l, 3, length(t))
	n := max(int64(to)-int64(from)+1, 0)
	if n > 0 && n+int64(l.GetTop()) > maxResults {
		l.RaiseError("too many results to unpack")
	}
	for i := range int(n) {
		l.Push(item(t, from+i))
	}
	return int(n)
}

func toString(l *lua.LState) int {
	v := checkAny(l, 1)
	if f := metamethod(v, lua.LNil, "__tostring"); f != lua.LNil {
		return result(l, apply(l, f, v))
	}
	return result(l, lua.LString(describe(v)))
}

// describe is tostring without metamethods.
func describe(v lua.LValue) string {
	if s, ok := textOf(v); ok {
		return s
	}
	if v == jsonNull {
		return "userdata: (nil)"
	}
	return v.String()
}

// load compiles a text within a script, with the same limits. A function gives the text in pieces.
func load(l *lua.LState) int {
	var text []byte
	if read, ok := l.Get(1).(*lua.LFunction); ok {
		for len(text) <= MaxText {
			piece, _ := textOf(apply(l, read))
			if piece == "" {
				break
			}
			text = append(text, piece...)
		}
	} else {
		text = []byte(checkString(l, 1))
	}
	s, err := Compile(text)
	made(l, madeBetween) // compiling is worth a check of the limits
	if err != nil {
		l.Push(lua.LNil)
		l.Push(lua.LString(strings.TrimPrefix(err.Error(), "ERR ")))
		return 2
	}
	return result(l, l.NewFunctionFromProto(s.proto))
}
