// SPDX-License-Identifier: Apache-2.0

package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"

	"lateral/internal/resp/wire"
)

// A type of RESP3 that Lua lacks is a table with one entry, named after it: {double = 1.5}.

// setResp is redis.setresp, which chooses the protocol of the replies to a script's commands.
func (r *Run) setResp(l *lua.LState) int {
	version := checkNumber(l, 1)
	if version != 2 && version != 3 {
		raise(l, "ERR RESP version must be 2 or 3.")
	}
	r.three = version == 3
	return 0
}

// RESP3 reports whether the script has asked for replies in RESP3.
func (r *Run) RESP3() bool { return r.three }

func typed(l *lua.LState, name string, v lua.LValue) *lua.LTable {
	t := l.CreateTable(0, 1)
	t.RawSetString(name, v)
	return t
}

// keyedReply converts the n entries of a map or a set.
func keyedReply(l *lua.LState, name string, n int64, b []byte, depth int) (_ lua.LValue, rest []byte, err error) {
	t := l.CreateTable(0, int(min(n, 1024)))
	for range n {
		var key, value lua.LValue = nil, lua.LTrue
		if key, b, err = reply(l, b, depth+1); err == nil && name == "map" {
			value, b, err = reply(l, b, depth+1)
		}
		if err != nil {
			return nil, nil, err
		}
		t.RawSetH(key, value)
	}
	return typed(l, name, t), b, nil
}

// writeScalar writes a double or a big number, if the table is one.
func writeScalar(w *wire.Writer, t *lua.LTable) bool {
	if f, ok := t.RawGetString("double").(lua.LNumber); ok {
		w.Double(float64(f))
		return true
	}
	s, ok := t.RawGetString("big_number").(lua.LString)
	if !ok {
		return false
	}
	if digits := strings.NewReplacer("\r", " ", "\n", " ").Replace(string(s)); w.RESP3 {
		w.B = append(w.B, "("+digits+"\r\n"...)
	} else {
		w.Bulk(digits)
	}
	return true
}

// writeHeader begins a map, a set or an array, and returns the values that have to follow.
func writeHeader(w *wire.Writer, t *lua.LTable) (items []lua.LValue) {
	if entries, ok := t.RawGetString("map").(*lua.LTable); ok {
		inOrder(entries, func(k, v lua.LValue) { items = append(items, k, v) })
		w.Map(len(items) / 2)
		return items
	}
	if entries, ok := t.RawGetString("set").(*lua.LTable); ok {
		inOrder(entries, func(k, _ lua.LValue) { items = append(items, k) })
		w.Set(len(items))
		return items
	}
	for v := t.RawGetInt(1); v != lua.LNil; v = t.RawGetInt(len(items) + 1) {
		items = append(items, v)
	}
	w.Array(len(items))
	return items
}

// inOrder visits a table in the order of pairs. That of ForEach is random, so that one table
// would have several encodings.
func inOrder(t *lua.LTable, f func(k, v lua.LValue)) {
	for k, v := t.Next(lua.LNil); k != lua.LNil; k, v = t.Next(k) {
		f(k, v)
	}
}
