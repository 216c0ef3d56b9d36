// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// withheld are functions of the base library that scripts do not get: they read files, load
// packages, access other functions' variables, print, or collect garbage.
var withheld = []string{"dofile", "loadfile", "print", "module", "require", "newproxy", "_printregs", "getfenv", "setfenv", "_GOPHER_LUA_VERSION"}

// A library is a table of functions, or the functions of the base library.
type library struct {
	open  lua.LGFunction            // of gopher-lua; nil: none
	funcs map[string]lua.LGFunction // added to those, or replacing them
	more  func(l *lua.LState, t *lua.LTable)
}

var libraries = map[string]library{
	"string": {lua.OpenString, patternFuncs, func(l *lua.LState, t *lua.LTable) {
		t.RawSetString("rep", l.NewFunction(rep))
		t.RawSetString("format", l.NewFunction(formatted))
		t.RawSetString("dump", lua.LNil)
		for _, name := range []string{"upper", "lower", "reverse"} {
			t.RawSetString(name, l.NewFunction(counted(t.RawGetString(name).(*lua.LFunction).GFunction)))
		}
	}},
	"table":    {lua.OpenTable, map[string]lua.LGFunction{"concat": join}, nil},
	"math":     {lua.OpenMath, nil, openRandom},
	"os":       {nil, map[string]lua.LGFunction{"clock": clock}, nil},
	"bit":      {nil, bitFuncs, nil},
	"cjson":    {nil, jsonFuncs, func(_ *lua.LState, t *lua.LTable) { t.RawSetString("null", jsonNull) }},
	"cmsgpack": {nil, packFuncs, nil},
	"struct":   {nil, structFuncs, nil},
}

// baseNames are the functions of the base library that scripts have.
var baseNames = []string{"assert", "collectgarbage", "error", "getmetatable", "ipairs", "load", "loadstring", "next", "pairs", "pcall", "rawequal", "rawget", "rawset",
	"select", "setmetatable", "tonumber", "tostring", "type", "unpack", "xpcall", "_G", "_VERSION"}

// open opens the libraries that the script's text mentions: opening the others would take most
// of the time of a short script.
func (r *Run) open() {
	l, names := r.l, r.s.names
	all := names["_G"] || names["load"] || names["loadstring"]
	if all || slices.ContainsFunc(baseNames, func(n string) bool { return names[n] }) {
		openWith(l, lua.BaseLibName, lua.OpenBase)
		for _, name := range withheld {
			l.SetGlobal(name, lua.LNil)
		}
		l.SetGlobal("pcall", l.NewFunction(protected(l.GetGlobal("pcall"))))
		for name, f := range map[string]lua.LGFunction{"tostring": toString, "tonumber": toNumber, "error": fail, "loadstring": loadString, "load": loadString,
			"collectgarbage": func(l *lua.LState) int { l.Push(lua.LNumber(0)); return 1 }} {
			l.SetGlobal(name, l.NewFunction(f))
		}
		acceptStrings("_G", l.G.Global)
	}
	for name, f := range map[string]lua.LGFunction{concatName: concat, boundName: loopBound} {
		if all || names[name] {
			l.SetGlobal(name, l.NewFunction(f))
		}
	}
	for name, lib := range libraries {
		if !all && !names[name] {
			continue
		}
		if lib.open != nil {
			openWith(l, name, lib.open)
		} else {
			l.SetGlobal(name, l.NewTable())
		}
		t := l.GetGlobal(name).(*lua.LTable)
		for name, f := range lib.funcs {
			t.RawSetString(name, l.NewFunction(f))
		}
		if lib.more != nil {
			lib.more(l, t)
		}
		acceptStrings(name, t)
	}
	if !all && !names["string"] { // otherwise ("x").y is nil instead of an error
		meta := l.CreateTable(0, 1)
		meta.RawSetString("__index", l.CreateTable(0, 0))
		l.SetMetatable(lua.LString(""), meta)
	}
	redis := r.redis()
	l.SetGlobal("redis", redis)
	l.SetGlobal("server", redis) // as Valkey names it
}

func openWith(l *lua.LState, name string, open lua.LGFunction) {
	l.Push(l.NewFunction(open))
	l.Push(lua.LString(name))
	l.Call(1, 0)
}

// seal makes the globals constant, as Redis does: a script that forgets local gets an error.
func (r *Run) seal() {
	l := r.l
	meta := l.NewTable()
	meta.RawSetString("__index", l.NewFunction(func(l *lua.LState) int {
		l.RaiseError("Script attempted to access nonexistent global variable '%s'", l.Get(2).String())
		return 0
	}))
	meta.RawSetString("__newindex", l.NewFunction(func(l *lua.LState) int {
		l.RaiseError("Attempt to modify a readonly table")
		return 0
	}))
	l.SetMetatable(l.Get(lua.GlobalsIndex), meta)
}

// fail is error. An error by Redis, a table with err, also gets the position in the script.
func fail(l *lua.LState) int {
	v := l.Get(1)
	if t, ok := v.(*lua.LTable); ok && t.RawGetString("err") != lua.LNil {
		locate(l, t)
	}
	l.Error(v, l.OptInt(2, 1))
	return 0
}

// protected is pcall. For an error by Redis, a table, it returns the text.
func protected(pcall lua.LValue) lua.LGFunction {
	return func(l *lua.LState) int {
		n := l.GetTop()
		l.Insert(pcall, 1)
		l.Call(n, lua.MultRet)
		if t, ok := l.Get(2).(*lua.LTable); ok && l.Get(1) == lua.LFalse {
			if text, ok := t.RawGetString("err").(lua.LString); ok {
				l.Replace(2, text)
			}
		}
		return l.GetTop()
	}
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

// counted wraps a function that makes a string, so that its length counts towards the memory
// limit.
func counted(f lua.LGFunction) lua.LGFunction {
	return func(l *lua.LState) int {
		n := f(l)
		if s, ok := l.Get(-1).(lua.LString); ok {
			made(l, len(s))
		}
		return n
	}
}

// concat is the concatenation operator, with its operands from left to right.
func concat(l *lua.LState) int {
	n, size := l.GetTop(), 0
	parts := make([]string, n)
	for i := n; i > 0; i-- {
		s, ok := textOf(l.Get(i))
		if !ok {
			if n == 2 {
				return concatMeta(l)
			}
			l.RaiseError("attempt to concatenate a %s value", l.Get(i).Type().String())
		}
		parts[i-1] = s
		size += len(s)
	}
	made(l, size)
	l.Push(lua.LString(strings.Join(parts, "")))
	return 1
}

// concatMeta is concat for an operand with a metamethod.
func concatMeta(l *lua.LState) int {
	a, b := l.Get(1), l.Get(2)
	f := l.GetMetaField(a, "__concat")
	if f == lua.LNil {
		f = l.GetMetaField(b, "__concat")
	}
	if f == lua.LNil {
		wrong := a
		if _, ok := textOf(a); ok {
			wrong = b
		}
		l.RaiseError("attempt to concatenate a %s value", wrong.Type().String())
	}
	l.Push(f)
	l.Push(a)
	l.Push(b)
	l.Call(2, 1)
	return 1
}

func rep(l *lua.LState) int {
	s, n := l.CheckString(1), max(l.CheckInt(2), 0)
	if len(s) == 0 {
		n = 0
	} else if n > MaxString/len(s) {
		n = MaxString + 1
	}
	made(l, n*len(s))
	l.Push(lua.LString(strings.Repeat(s, n)))
	return 1
}

// join is table.concat.
func join(l *lua.LState) int {
	t, sep := l.CheckTable(1), l.OptString(2, "")
	from, to := l.OptInt(3, 1), l.OptInt(4, t.Len())
	var b strings.Builder
	for i := from; i <= to; i++ {
		s, ok := textOf(t.RawGetInt(i))
		if !ok {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", t.RawGetInt(i).Type().String(), i)
		}
		if i > from {
			b.WriteString(sep)
		}
		b.WriteString(s)
		step(l)
		if b.Len() > MaxString {
			break
		}
	}
	made(l, b.Len())
	l.Push(lua.LString(b.String()))
	return 1
}

// loadString compiles a text within a script, with the same limits.
func loadString(l *lua.LState) int {
	s, err := Compile([]byte(l.CheckString(1)))
	if err != nil {
		l.Push(lua.LNil)
		l.Push(lua.LString(strings.TrimPrefix(err.Error(), "ERR ")))
		return 2
	}
	l.Push(l.NewFunctionFromProto(s.proto))
	return 1
}
