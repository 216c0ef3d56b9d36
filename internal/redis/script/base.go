// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"strconv"
	"strings"

	"lateral/internal/base/borrow"
)

// baseFuncs holds the functions of Lua's base library that scripts may use. The omitted functions
// read files, load packages, access other functions' variables, or print.
var baseFuncs = map[string]nativeFunc{
	"assert":         assert,
	"collectgarbage": func(l *state) int { return intResult(l, 0) },
	"getmetatable":   getMetatable,
	"ipairs":         func(l *state) int { return iterate(l, nextItemFunc, number(0)) },
	"pairs":          func(l *state) int { return iterate(l, nextFunc, value{}) },
	"error":          raiseValue,
	"load":           load,
	"loadstring":     load,
	"pcall":          pcall,
	"xpcall":         xpcall,
	"rawequal":       func(l *state) int { return result(l, boolean(checkAny(l, 1) == checkAny(l, 2))) },
	"rawget":         func(l *state) int { return result(l, checkTable(l, 1).get(checkAny(l, 2))) },
	"rawset":         rawSet,
	"select":         selectFrom,
	"setmetatable":   setMetatable,
	"tonumber":       toNumber,
	"tostring":       toString,
	"type":           func(l *state) int { return result(l, str(checkAny(l, 1).kind().String())) },
	"unpack":         unpackTable,
}

var (
	nextFunc     = native(next)
	nextItemFunc = native(nextItem)
)

func assert(l *state) int {
	if !checkAny(l, 1).isTrue() {
		l.fail("%s", optString(l, 2, "assertion failed!"))
	}
	return l.argCount()
}

func getMetatable(l *state) int {
	meta := l.metatable(checkAny(l, 1))
	if meta == nil {
		return result(l, value{})
	}
	if shown := meta.field("__metatable"); !shown.isNil() {
		return result(l, shown)
	}
	return result(l, meta.value())
}

func setMetatable(l *state) int {
	t, meta := checkTable(l, 1), l.arg(2)
	if l.argCount() < 2 || (!meta.isNil() && meta.kind() != tableKind) {
		argError(l, 2, "nil or table expected")
	}
	if !l.metamethod(t.value(), "__metatable").isNil() {
		l.fail("cannot change a protected metatable")
	}
	if t.journal != nil {
		keepFirst(&t.journal.metatables, t, t.meta)
	}
	t.meta, t.changed = meta.table(), true
	return result(l, t.value())
}

// iterate implements pairs and ipairs. It returns the three values that a generic for loop needs:
// the iterator function, the table, and the initial control value.
func iterate(l *state, iterator, start value) int {
	t := checkTable(l, 1)
	l.push(iterator)
	l.push(t.value())
	l.push(start)
	return 3
}

func next(l *state) int {
	k, v := nextEntry(l, checkTable(l, 1), l.arg(2))
	l.push(k)
	if k.isNil() {
		return 1
	}
	l.push(v)
	return 2
}

func nextEntry(l *state, t *table, after value) (key, v value) {
	e, valid := t.next(after)
	if !valid {
		l.failAt(nil, "invalid key to 'next'")
	}
	return e.key, e.value
}

func nextItem(l *state) int {
	t, i := checkTable(l, 1), checkInt(l, 2)+1
	v := t.item(i)
	if v.isNil() {
		return 0
	}
	l.push(number(i))
	l.push(v)
	return 2
}

func rawSet(l *state) int {
	t := checkTable(l, 1)
	key, v := checkAny(l, 2), checkAny(l, 3)
	l.checkKey(nil, key)
	l.checkTableGrowth(t, key)
	t.set(key, v)
	return result(l, t.value())
}

func selectFrom(l *state) int {
	values := l.argCount() - 1
	if strings.HasPrefix(l.arg(1).s, "#") {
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

func unpackTable(l *state) int {
	t := checkTable(l, 1)
	from, to := optInt(l, 2, 1), optInt(l, 3, t.length())
	n := max(int64(to)-int64(from)+1, 0)
	if n > 0 && n+int64(l.argCount()) > maxResults {
		l.fail("too many results to unpack")
	}
	for i := range int(n) {
		l.push(t.item(from + i))
	}
	return int(n)
}

func toString(l *state) int {
	v := checkAny(l, 1)
	if f := l.metamethod(v, "__tostring"); !f.isNil() {
		return result(l, l.apply(nil, f, v))
	}
	if k := v.kind(); k == tableKind || k == functionKind {
		l.run.host.NoteUndetermined() // The text contains an address, which scripts use as a seed.
	}
	return result(l, str(describe(v)))
}

// describe converts v to a string as tostring does, but ignores __tostring.
func describe(v value) string {
	if s, ok := textOf(v); ok {
		return s
	}
	if v == jsonNull {
		return "userdata: (nil)"
	}
	switch v.kind() {
	case nilKind:
		return "nil"
	case booleanKind:
		return strconv.FormatBool(v.isTrue())
	}
	return fmt.Sprintf("%s: %p", v.kind(), v.ref)
}

// load implements load and loadstring. It compiles source text under the same limits as a script.
// The argument is either the text, or a function that returns the text in pieces.
func load(l *state) int {
	var text []byte
	if read := l.arg(1); read.function() != nil {
		for len(text) <= MaxText {
			piece, _ := textOf(l.apply(nil, read))
			if piece == "" {
				break
			}
			text = append(text, piece[:min(len(piece), MaxText+1)]...)
		}
	} else {
		text = borrow.Bytes(checkString(l, 1))
	}
	s, err := Compile(text)
	l.accountString(heapCheckBytes) // compiling is expensive, so force a check of the limits
	if err != nil {
		l.push(value{})
		l.push(str(strings.TrimPrefix(err.Error(), "ERR ")))
		return 2
	}
	return result(l, l.newClosure(s.proto))
}
