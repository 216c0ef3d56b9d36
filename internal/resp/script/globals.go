// SPDX-License-Identifier: Apache-2.0

package script

import (
	"maps"
	"math"
	"slices"
	"sync"

	lua "github.com/yuin/gopher-lua"
)

// Functions and library tables are made once and shared by all runs, which only read them. A run
// gets a copy of each table that its script could change or traverse.
var (
	globalsOnce     sync.Once
	predefined      map[string]lua.LValue // the globals, without KEYS and ARGV
	stringMetatable *lua.LTable
	sealMetatable   *lua.LTable // of the globals: as in Redis, a script that forgets local gets an error
)

// reflective are the globals through which a script can reach tables that it does not name.
var reflective = []string{"_G", "load", "loadstring", "getmetatable"}

// defineGlobals fills the shared tables, before the first script is compiled.
func defineGlobals() {
	predefined = map[string]lua.LValue{
		"_G":         lua.LNil, // each run has its own
		"_VERSION":   lua.LString("Lua 5.1"),
		"error":      errorFunc,
		"next":       nextFunc,
		"load":       native(load),
		"loadstring": native(load),

		"string":   library(stringFuncs, nil),
		"table":    library(tableFuncs, nil),
		"math":     library(mathFuncs, map[string]lua.LValue{"pi": lua.LNumber(math.Pi), "huge": lua.LNumber(math.Inf(1))}),
		"os":       library(map[string]lua.LGFunction{"clock": clock}, nil),
		"bit":      library(bitFuncs, nil),
		"cjson":    library(jsonFuncs, map[string]lua.LValue{"null": jsonNull}),
		"cmsgpack": library(packFuncs, nil),
		"struct":   library(structFuncs, nil),
		"redis":    library(redisFuncs, redisConstants),
	}
	predefined["server"] = predefined["redis"] // as Valkey names it
	for _, funcs := range []map[string]lua.LGFunction{baseFuncs, operatorFuncs} {
		for name, f := range funcs {
			predefined[name] = native(f)
		}
	}
	stringMetatable = library(stringArithmetic, map[string]lua.LValue{"__index": predefined["string"]})
	sealMetatable = library(map[string]lua.LGFunction{"__index": readUnknownGlobal, "__newindex": writeUnknownGlobal}, nil)
}

// native makes a function that belongs to no Lua state.
func native(f lua.LGFunction) *lua.LFunction { return &lua.LFunction{IsG: true, GFunction: f} }

// library makes a table that belongs to no Lua state. Its order is the same on every node.
func library(funcs map[string]lua.LGFunction, values map[string]lua.LValue) *lua.LTable {
	t := &lua.LTable{Metatable: lua.LNil}
	for _, name := range slices.Sorted(maps.Keys(funcs)) {
		t.RawSetString(name, native(funcs[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		t.RawSetString(name, values[name])
	}
	return t
}

func readUnknownGlobal(l *lua.LState) int {
	l.RaiseError("Script attempted to access nonexistent global variable '%s'", describe(l.Get(2)))
	return 0
}

func writeUnknownGlobal(l *lua.LState) int {
	l.RaiseError("Attempt to modify a readonly table")
	return 0
}

// A global is a predefined global that a script needs.
type global struct {
	name    string
	value   lua.LValue
	private bool // it is a table, of which each run gets a copy
}

// neededGlobals lists the globals for a script that names some (see rewriter.globals).
func neededGlobals(named map[string]bool) (needed []global) {
	all := slices.ContainsFunc(reflective, func(name string) bool {
		_, ok := named[name]
		return ok
	})
	if all {
		for name := range predefined {
			named[name] = true
		}
	}
	if named["redis"] || named["server"] { // one table has both names
		named["redis"], named["server"] = true, true
	}
	for _, name := range slices.Sorted(maps.Keys(named)) {
		v := predefined[name]
		needed = append(needed, global{name, v, named[name] && v.Type() == lua.LTTable})
	}
	return needed
}

// setGlobals gives a state the globals of one run.
func setGlobals(l *lua.LState, needed []global, keys, argv [][]byte) {
	globals := l.CreateTable(0, len(needed)+2)
	globals.Metatable = sealMetatable
	globals.RawSetString("KEYS", stringsOf(l, keys))
	globals.RawSetString("ARGV", stringsOf(l, argv))
	ofStrings := stringMetatable
	for _, g := range needed {
		v := g.value
		switch {
		case g.name == "_G":
			v = globals
			globals.Metatable = copyOf(l, sealMetatable)
		case !g.private:
		case g.name == "server":
			v = globals.RawGetString("redis") // it is earlier in the list
		case g.name == "string":
			v = copyOf(l, v.(*lua.LTable))
			ofStrings = copyOf(l, stringMetatable)
			ofStrings.RawSetString("__index", v)
		default:
			v = copyOf(l, v.(*lua.LTable))
		}
		globals.RawSetString(g.name, v)
	}
	l.G.Global, l.Env = globals, globals
	l.SetMetatable(lua.LString(""), ofStrings)
}

func copyOf(l *lua.LState, t *lua.LTable) *lua.LTable {
	c := l.CreateTable(0, 8)
	inOrder(t, c.RawSet)
	return c
}

func stringsOf(l *lua.LState, all [][]byte) *lua.LTable {
	t := l.CreateTable(len(all), 0)
	for _, b := range all {
		t.Append(lua.LString(b))
	}
	return t
}
