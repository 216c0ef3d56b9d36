// SPDX-License-Identifier: Apache-2.0

package script

import (
	"maps"
	"math"
	"slices"
	"sync"
)

// An environment has the globals and libraries of one state. A script may change them, and the state is
// then not used again.
type environment struct {
	globals    *table
	stringMeta *table
	builtin    []*table // these two, and all tables that they lead to but KEYS and ARGV
}

// libraries has the tables that each environment copies. That of the name _G has the base functions.
var libraries = sync.OnceValue(func() *table {
	return library(nil, map[string]value{
		"_G":       library(baseFuncs, map[string]value{"_VERSION": str("Lua 5.1"), "next": nextFunc}),
		"string":   library(stringFuncs, nil),
		"table":    library(tableFuncs, nil),
		"math":     library(mathFuncs, map[string]value{"pi": number(math.Pi), "huge": number(math.Inf(1))}),
		"os":       library(map[string]nativeFunc{"clock": clock}, nil),
		"bit":      library(bitFuncs, nil),
		"cjson":    library(jsonFuncs, map[string]value{"null": jsonNull}),
		"cmsgpack": library(packFuncs, nil),
		"struct":   library(structFuncs, nil),
		"redis":    library(redisFuncs, redisConstants),
	}).table()
})

// library makes a table whose order is the same on every node.
func library(funcs map[string]nativeFunc, values map[string]value) value {
	t := new(table).init(0, len(funcs)+len(values))
	for _, name := range slices.Sorted(maps.Keys(funcs)) {
		t.setField(name, native(funcs[name]))
	}
	for _, name := range slices.Sorted(maps.Keys(values)) {
		t.setField(name, values[name])
	}
	return t.value()
}

func newEnvironment() (e environment) {
	for name, original := range libraries().all {
		t, from := e.addTable(), original.table()
		t.entries.head, t.index, t.hashSize = slices.Clone(from.entries.head), slices.Clone(from.index), from.hashSize
		if name.s == "_G" { // it sorts first
			e.globals = t
		}
		e.globals.set(name, t.value())
	}
	e.globals.setField("server", e.globals.field("redis")) // as Valkey names it

	e.globals.meta = e.addTable() // as in Redis, a script that forgets local gets an error
	e.globals.meta.setField("__index", native(readUnknownGlobal))
	e.globals.meta.setField("__newindex", native(writeUnknownGlobal))

	e.stringMeta = e.addTable()
	e.stringMeta.setField("__index", e.globals.field("string"))
	for _, t := range e.builtin {
		t.changed = false
	}
	return e
}

func (e *environment) addTable() *table {
	t := new(table).init(0, 0)
	e.builtin = append(e.builtin, t)
	return t
}

func (e *environment) changed() bool {
	return slices.ContainsFunc(e.builtin, func(t *table) bool { return t.changed })
}

func readUnknownGlobal(l *state) int {
	l.fail("Script attempted to access nonexistent global variable '%s'", describe(l.arg(2)))
	return 0
}

func writeUnknownGlobal(l *state) int {
	l.fail("Attempt to modify a readonly table")
	return 0
}

// setArguments sets KEYS or ARGV before a run.
func (l *state) setArguments(name string, all [][]byte) {
	t := l.newTable(len(all), 0)
	for _, b := range all {
		t.array.add(l.newString(b))
	}
	l.globals.setField(name, t.value())
	l.globals.changed = false
}
