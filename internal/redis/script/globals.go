// SPDX-License-Identifier: Apache-2.0

package script

import (
	"maps"
	"math"
	"slices"
	"sync"
)

// An environment holds the globals and libraries of one state. A script may modify them, in which
// case the state is not reused.
type environment struct {
	globals    *table
	stringMeta *table
	// builtin lists globals, stringMeta, and all tables reachable from them except KEYS and ARGV.
	builtin []*table
}

// libraries returns the library tables, which each environment copies. The table named _G holds the
// base functions.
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

// library builds a library table. It inserts the names in sorted order, so that iteration gives the
// same result on every node.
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
		if name.s == "_G" { // _G sorts first, so globals is set before it is used below
			e.globals = t
		}
		e.globals.set(name, t.value())
	}
	e.globals.setField("server", e.globals.field("redis")) // Valkey's name for the redis library

	// As in Redis, using an undefined global is an error, which catches a forgotten "local".
	e.globals.meta = e.addTable()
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
	l.globals.setField(name, l.listOf(all))
	l.globals.changed = false
}

func (l *state) listOf(texts [][]byte) value {
	t := l.newTable(len(texts), 0)
	for _, b := range texts {
		t.array.add(l.newString(b))
	}
	return t.value()
}
