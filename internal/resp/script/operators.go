// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"math/bits"
	"strings"

	lua "github.com/yuin/gopher-lua"
)

// The global functions to which operators are compiled. Scripts cannot name them.
const (
	concatName     = "\x00concat"
	concatListName = "\x00concatList"
	lengthName     = "\x00length"
	moduloName     = "\x00modulo"
	powerName      = "\x00power"
	boundName      = "\x00bound"
	listName       = "\x00list"
)

var operatorFuncs = map[string]lua.LGFunction{
	concatName:     concat,
	concatListName: concatList,
	lengthName:     lengthOperator,
	moduloName:     arithmeticFunc('%', "__mod"),
	powerName:      arithmeticFunc('^', "__pow"),
	boundName:      loopBound,
	listName:       list,
}

// stringArithmetic has the metamethods of strings. The virtual machine calls them before it
// would convert a string itself, by Go's rules, in which "010" is 8.
var stringArithmetic = map[string]lua.LGFunction{
	"__add": arithmeticFunc('+', "__add"),
	"__sub": arithmeticFunc('-', "__sub"),
	"__mul": arithmeticFunc('*', "__mul"),
	"__div": arithmeticFunc('/', "__div"),
	"__unm": func(l *lua.LState) int {
		n, ok := asNumber(l.Get(1))
		if !ok {
			l.RaiseError("attempt to perform arithmetic on a string value")
		}
		return result(l, -n)
	},
}

func calculate(operator byte, a, b lua.LNumber) lua.LNumber {
	switch operator {
	case '+':
		return a + b
	case '-':
		return a - b
	case '*':
		return a * b
	case '/':
		return a / b
	case '%':
		// The conversion keeps the compiler from fusing the two operations, which rounds differently.
		return a - lua.LNumber(math.Floor(float64(a/b))*float64(b))
	}
	return lua.LNumber(power(float64(a), float64(b)))
}

func arithmeticFunc(operator byte, event string) lua.LGFunction {
	return func(l *lua.LState) int {
		left, right := l.Get(1), l.Get(2)
		a, leftIsNumber := asNumber(left)
		b, rightIsNumber := asNumber(right)
		if leftIsNumber && rightIsNumber {
			return result(l, boxed(calculate(operator, a, b)))
		}
		f := metamethod(left, right, event)
		if f == lua.LNil {
			wrong := left
			if leftIsNumber {
				wrong = right
			}
			l.RaiseError("attempt to perform arithmetic on a %s value", wrong.Type())
		}
		return result(l, apply(l, f, left, right))
	}
}

// metamethod returns that of the first operand that is a table and has it, or nil.
func metamethod(left, right lua.LValue, event string) lua.LValue {
	for _, v := range [...]lua.LValue{left, right} {
		if meta := metatableOf(v); meta != nil && meta.RawGetString(event) != lua.LNil {
			return meta.RawGetString(event)
		}
	}
	return lua.LNil
}

// metatableOf returns the metatable of a table, or nil.
func metatableOf(v lua.LValue) *lua.LTable {
	t, ok := v.(*lua.LTable)
	if !ok {
		return nil
	}
	meta, _ := t.Metatable.(*lua.LTable)
	return meta
}

// apply calls a function and returns its first result.
func apply(l *lua.LState, f lua.LValue, args ...lua.LValue) lua.LValue {
	l.Push(f)
	for _, v := range args {
		l.Push(v)
	}
	l.Call(len(args), 1)
	v := l.Get(-1)
	l.Pop(1)
	return v
}

// concat is the operator .. with its operands from left to right. As an instruction it could
// double a string 40 times between two checks of the heap.
func concat(l *lua.LState) int {
	for l.GetTop() > 1 {
		if !joinLast(l) {
			concatMeta(l)
		}
	}
	return 1
}

// concatList is concat for more operands than there are registers: a table and their number.
func concatList(l *lua.LState) int {
	t, n := checkTable(l, 1), checkInt(l, 2)
	l.SetTop(0)
	for i := range n {
		l.Push(t.RawGetInt(i + 1))
	}
	return concat(l)
}

// joinLast joins the strings and numbers at the top of the stack, if there are at least two.
func joinLast(l *lua.LState) bool {
	var room [8]string
	parts := room[:0] // from right to left
	size := 0
	for i := l.GetTop(); i > 0; i-- {
		s, ok := textOf(l.Get(i))
		if !ok {
			break
		}
		parts = append(parts, s)
		size += len(s)
	}
	if len(parts) < 2 {
		return false
	}
	made(l, size)
	var b strings.Builder
	b.Grow(size)
	for i := len(parts) - 1; i >= 0; i-- {
		b.WriteString(parts[i])
	}
	l.Pop(len(parts))
	l.Push(lua.LString(b.String()))
	return true
}

// concatMeta replaces the two values at the top of the stack by the result of their metamethod.
func concatMeta(l *lua.LState) {
	left, right := l.Get(-2), l.Get(-1)
	f := metamethod(left, right, "__concat")
	if f == lua.LNil {
		wrong := left
		if lua.LVCanConvToString(left) {
			wrong = right
		}
		l.RaiseError("attempt to concatenate a %s value", wrong.Type())
	}
	l.Pop(2)
	l.Push(apply(l, f, left, right))
}

// lengthOperator is the operator #. Lua 5.1 has no __len for tables.
func lengthOperator(l *lua.LState) int {
	switch v := l.Get(1).(type) {
	case lua.LString:
		return intResult(l, len(v))
	case *lua.LTable:
		return intResult(l, length(v))
	default:
		l.RaiseError("attempt to get length of a %s value", v.Type())
		return 0
	}
}

// loopBound converts a bound of a numeric loop. The loop refuses what is no number.
func loopBound(l *lua.LState) int {
	if s, ok := l.Get(1).(lua.LString); ok {
		if n, ok := numberOf(string(s)); ok {
			l.Push(n)
		}
	}
	return 1
}

// list completes a constructor. Its arguments are the table, the number of its items, and more
// items.
func list(l *lua.LState) int {
	t, items := checkTable(l, 1), checkInt(l, 2)
	more := l.GetTop() - 2
	for i := range more {
		t.RawSetInt(items+i+1, l.Get(i+3))
	}
	t.Metatable = constructed(max(reservedSlots(items), items+more))
	return result(l, t)
}

// reservedSlots is the size of the array part that Lua makes for the items of a constructor:
// their number, rounded up to four significant bits.
func reservedSlots(items int) int {
	unit := 1 << max(bits.Len(uint(items))-4, 0)
	return (items + unit - 1) / unit * unit
}
