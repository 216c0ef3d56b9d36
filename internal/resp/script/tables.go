// SPDX-License-Identifier: Apache-2.0

package script

import (
	"strings"

	lua "github.com/yuin/gopher-lua"
)

var tableFuncs = map[string]lua.LGFunction{
	"concat":   tableConcat,
	"insert":   tableInsert,
	"remove":   tableRemove,
	"sort":     tableSort,
	"maxn":     tableMaxN,
	"foreach":  tableForEach,
	"foreachi": tableForEachIndex,
	"getn":     func(l *lua.LState) int { return intResult(l, length(checkTable(l, 1))) },
}

// constructed is the size of the array part that Lua gives a table for its constructor. It stands
// in the field Metatable while the table has none: gopher-lua ignores all but a table there.
type constructed int

func (constructed) String() string       { return "nil" }
func (constructed) Type() lua.LValueType { return lua.LTNil }

// item is t[i] without metamethods. RawGetInt knows only the array part.
func item(t *lua.LTable, i int) lua.LValue {
	if i >= 1 && i < lua.MaxArrayIndex {
		return t.RawGetInt(i)
	}
	return t.RawGetH(lua.LNumber(i))
}

// trim removes the nils at the end of the array part, which each Len would pass again, and
// returns its length.
func trim(t *lua.LTable) int {
	n := t.Len()
	if n == 0 {
		return 0
	}
	last := t.Remove(0) // 0 stands for the last slot
	for last == lua.LNil {
		last = t.Remove(0)
	}
	t.RawSetInt(n, last)
	return n
}

// length is #t. In a table with holes, Lua may return any index before a nil; which one depends
// on the size of its array part. That is known for a constructor. A table that has grown keeps
// items there only while most slots are used.
func length(t *lua.LTable) int {
	last := trim(t)
	size, _ := t.Metatable.(constructed)
	switch {
	case last < int(size):
		return border(t, 0, int(size))
	case last == int(size):
		return last
	case last == lua.MaxArrayIndex-1: // it goes on in the map
		return borderAbove(t, last)
	case isDense(t, last):
		return last
	case size > 0 && t.RawGetInt(int(size)) == lua.LNil:
		return border(t, 0, int(size))
	}
	return borderAbove(t, int(size))
}

// isDense estimates whether most slots up to the last item are used, from those next to it.
func isDense(t *lua.LTable, last int) bool {
	if t.RawGetInt(1) != lua.LNil && t.RawGetInt(last-1) != lua.LNil && t.RawGetInt(last/2) != lua.LNil {
		return true
	}
	sample, used := min(last, 32), 0
	for i := range sample {
		if t.RawGetInt(last-i) != lua.LNil {
			used++
		}
	}
	return 2*used > sample
}

// border bisects between an item, or 0, and a nil.
func border(t *lua.LTable, present, absent int) int {
	for absent-present > 1 {
		middle := present + (absent-present)/2
		if item(t, middle) == lua.LNil {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

// borderAbove finds a border after an item, or 0, in steps that double.
func borderAbove(t *lua.LTable, present int) int {
	const farthest = 1 << 30
	probe := present + 1
	for probe < farthest && item(t, probe) != lua.LNil {
		present = probe
		probe *= 2
	}
	return border(t, present, probe)
}

// nextEntry is t.Next, which skips the first entry of the map if the array part has shrunk below
// the key.
func nextEntry(t *lua.LTable, key lua.LValue) (lua.LValue, lua.LValue) {
	k, v := t.Next(key)
	if !isArrayIndex(key) || isArrayIndex(k) {
		return k, v
	}
	if last := trim(t); last > 0 {
		return t.Next(boxed(lua.LNumber(last)))
	}
	return t.Next(lua.LNil)
}

func isArrayIndex(key lua.LValue) bool {
	n, _ := key.(lua.LNumber)
	return n >= 1 && n < lua.LNumber(lua.MaxArrayIndex) && n == lua.LNumber(int(n))
}

func tableConcat(l *lua.LState) int {
	t, separator := checkTable(l, 1), optString(l, 2, "")
	from, to := optInt(l, 3, 1), optInt(l, 4, length(t))
	var b strings.Builder
	for i := from; i <= to && b.Len() <= MaxString; i++ {
		s, ok := textOf(item(t, i))
		if !ok {
			l.RaiseError("invalid value (%s) at index %d in table for 'concat'", item(t, i).Type(), i)
		}
		if i > from {
			b.WriteString(separator)
		}
		b.WriteString(s)
		step(l)
	}
	made(l, b.Len())
	return result(l, lua.LString(b.String()))
}

// fillsArray reports whether the first n items of a table are all of its array part, and one more
// would fit.
func fillsArray(t *lua.LTable, n int) bool { return n == t.Len() && n+1 < lua.MaxArrayIndex }

func tableInsert(l *lua.LState) int {
	t := checkTable(l, 1)
	n := length(t)
	if l.GetTop() == 2 {
		t.RawSetInt(n+1, l.Get(2))
		return 0
	}
	if l.GetTop() != 3 {
		l.RaiseError("wrong number of arguments to 'insert'")
	}
	position := checkInt(l, 2)
	if position >= 1 && fillsArray(t, n) {
		t.Insert(position, l.Get(3))
		return 0
	}
	for i := n; i >= position; i-- {
		step(l)
		t.RawSetInt(i+1, item(t, i))
	}
	t.RawSetInt(position, l.Get(3))
	return 0
}

func tableRemove(l *lua.LState) int {
	t := checkTable(l, 1)
	n := length(t)
	position := optInt(l, 2, n)
	if position < 1 || position > n {
		return 0
	}
	if fillsArray(t, n) {
		return result(l, t.Remove(position))
	}
	removed := item(t, position)
	for i := position; i < n; i++ {
		step(l)
		t.RawSetInt(i, item(t, i+1))
	}
	t.RawSetInt(n, lua.LNil)
	return result(l, removed)
}

func tableMaxN(l *lua.LState) int {
	var most lua.LNumber
	checkTable(l, 1).ForEach(func(k, _ lua.LValue) {
		if n, ok := k.(lua.LNumber); ok {
			most = max(most, n)
		}
	})
	return result(l, most)
}

func tableForEach(l *lua.LState) int {
	t, f := checkTable(l, 1), checkFunction(l, 2)
	for k, v := t.Next(lua.LNil); k != lua.LNil; k, v = nextEntry(t, k) {
		step(l)
		if stop := apply(l, f, k, v); stop != lua.LNil {
			return result(l, stop)
		}
	}
	return 0
}

func tableForEachIndex(l *lua.LState) int {
	t, f := checkTable(l, 1), checkFunction(l, 2)
	for i := range length(t) {
		step(l)
		if stop := apply(l, f, boxed(lua.LNumber(i+1)), item(t, i+1)); stop != lua.LNil {
			return result(l, stop)
		}
	}
	return 0
}

func tableSort(l *lua.LState) int {
	s := sorter{l: l, t: checkTable(l, 1)}
	if l.Get(2) != lua.LNil {
		s.order = checkFunction(l, 2)
	}
	s.sort(1, length(s.t))
	return 0
}

// A sorter is a quicksort with the median of three as its pivot. It compares the same items as
// Lua 5.1 does, because that decides the order of equal ones.
type sorter struct {
	l     *lua.LState
	t     *lua.LTable
	order *lua.LFunction // nil: the operator <
}

func (s *sorter) less(a, b lua.LValue) bool {
	step(s.l)
	if s.order == nil {
		return s.l.LessThan(a, b)
	}
	return lua.LVAsBool(apply(s.l, s.order, a, b))
}

func (s *sorter) swap(i, j int) {
	a, b := item(s.t, i), item(s.t, j)
	s.t.RawSetInt(i, b)
	s.t.RawSetInt(j, a)
}

// arrange puts two items in order, and reports whether they were swapped.
func (s *sorter) arrange(i, j int) bool {
	if !s.less(item(s.t, j), item(s.t, i)) {
		return false
	}
	s.swap(i, j)
	return true
}

func (s *sorter) sort(first, last int) {
	for first < last {
		s.arrange(first, last)
		if last-first == 1 {
			return
		}
		middle := (first + last) / 2
		swapped := s.arrange(first, middle)
		if !swapped {
			s.arrange(middle, last)
		}
		if last-first == 2 {
			return
		}
		split := s.partition(first, middle, last)
		if split-first < last-split { // recursion for the smaller part bounds the depth
			s.sort(first, split-1)
			first = split + 1
		} else {
			s.sort(split+1, last)
			last = split - 1
		}
	}
}

// partition moves the item in the middle to its final place, which it returns.
func (s *sorter) partition(first, middle, last int) int {
	pivot := item(s.t, middle)
	s.swap(middle, last-1)
	up, down := first, last-1
	for {
		for up++; s.less(item(s.t, up), pivot); up++ {
			s.require(up <= last)
		}
		for down--; s.less(pivot, item(s.t, down)); down-- {
			s.require(down >= first)
		}
		if down < up {
			s.swap(last-1, up)
			return up
		}
		s.swap(up, down)
	}
}

func (s *sorter) require(inRange bool) {
	if !inRange {
		s.l.RaiseError("invalid order function for sorting")
	}
}
