// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"slices"
)

// This file implements Lua's operators, with their conversions and metamethods. Each operation that
// can take long counts a step.

// maxHandlers limits the length of a chain of __index or __newindex tables, as in Lua.
const maxHandlers = 100

// metatable returns the metatable of v, or nil.
func (l *state) metatable(v value) *table {
	if t := v.table(); t != nil {
		return t.meta
	}
	if v.isString() {
		return l.stringMeta
	}
	return nil
}

func (l *state) metamethod(v value, event string) value {
	if meta := l.metatable(v); meta != nil {
		return meta.field(event)
	}
	return value{}
}

// eitherMetamethod returns a's metamethod for event, or b's if a has none. The result is nil if
// neither has one.
func (l *state) eitherMetamethod(a, b value, event string) value {
	if f := l.metamethod(a, event); !f.isNil() {
		return f
	}
	return l.metamethod(b, event)
}

// commonMetamethod returns the metamethod for event if a and b have the same type and the same
// metamethod, and nil otherwise.
func (l *state) commonMetamethod(a, b value, event string) value {
	if f := l.metamethod(a, event); a.kind() == b.kind() && f == l.metamethod(b, event) {
		return f
	}
	return value{}
}

// index evaluates container[key], following __index.
func (l *state) index(at *site, container, key value) value {
	for depth := range maxHandlers {
		l.stepIfLong(key)
		t := container.table()
		if t != nil {
			if v := t.get(key); !v.isNil() || t.meta == nil {
				return v
			}
		}
		handler := l.metamethod(container, "__index")
		switch {
		case handler.function() != nil:
			return l.apply(at, handler, container, key)
		case !handler.isNil():
			container = handler
			l.step()
		case t == nil:
			l.failOperand(at, depth, "index", container) // only the container at depth 0 has a name for the error message
		default:
			return value{}
		}
	}
	l.failAt(at, "loop in gettable")
	return value{}
}

// store performs container[key] = v, following __newindex.
func (l *state) store(at *site, container, key, v value) {
	for depth := range maxHandlers {
		l.step()
		t, handler := container.table(), l.metamethod(container, "__newindex")
		if t != nil {
			l.checkKey(at, key)
		}
		switch {
		case t != nil && (handler.isNil() || !t.get(key).isNil()):
			l.checkTableGrowth(t, key)
			t.set(key, v)
			return
		case handler.isNil():
			l.failOperand(at, depth, "index", container)
		case handler.function() != nil:
			l.apply(at, handler, container, key, v)
			return
		}
		container = handler
	}
	l.failAt(at, "loop in settable")
}

func (l *state) checkKey(at *site, key value) {
	if key.isNil() {
		l.failAt(at, "table index is nil")
	}
	if math.IsNaN(key.n) {
		l.failAt(at, "table index is NaN")
	}
}

// negation is the operator character for unary minus, since '-' means subtraction.
const negation = '~'

var arithmeticEvents = map[byte]string{
	'+': "__add", '-': "__sub", '*': "__mul", '/': "__div", '%': "__mod", '^': "__pow", negation: "__unm",
}

func calculate(operator byte, a, b float64) float64 {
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
		return a - float64(math.Floor(a/b)*b)
	case negation:
		return -a
	}
	return power(a, b)
}

// arithmetic applies an operator to operands of any type. It converts numeric strings, and
// otherwise calls the metamethod.
func (l *state) arithmetic(at *site, operator byte, left, right value) value {
	l.step()
	a, leftIsNumber := asNumber(left)
	b, rightIsNumber := asNumber(right)
	if leftIsNumber && rightIsNumber {
		return number(calculate(operator, a, b))
	}
	f := l.eitherMetamethod(left, right, arithmeticEvents[operator])
	if f.isNil() && leftIsNumber {
		l.failOperand(at, 1, "perform arithmetic on", right)
	}
	if f.isNil() {
		l.failOperand(at, 0, "perform arithmetic on", left)
	}
	return l.apply(at, f, left, right)
}

func (l *state) equal(at *site, a, b value) bool {
	l.stepIfLong(a)
	if a == b {
		return true
	}
	if a.table() == nil {
		return false
	}
	f := l.commonMetamethod(a, b, "__eq")
	return !f.isNil() && l.apply(at, f, a, b).isTrue()
}

func (l *state) less(at *site, a, b value) bool {
	if a.isNumber() && b.isNumber() {
		return a.n < b.n
	}
	if a.isString() && b.isString() {
		l.stepIfLong(a)
		return a.s < b.s
	}
	return l.apply(at, l.lessHandler(at, a, b), a, b).isTrue()
}

func (l *state) lessOrEqual(at *site, a, b value) bool {
	if a.isNumber() && b.isNumber() {
		return a.n <= b.n
	}
	if a.isString() && b.isString() {
		l.stepIfLong(a)
		return a.s <= b.s
	}
	if f := l.commonMetamethod(a, b, "__le"); !f.isNil() {
		return l.apply(at, f, a, b).isTrue()
	}
	return !l.apply(at, l.lessHandler(at, a, b), b, a).isTrue()
}

func (l *state) lessHandler(at *site, a, b value) value {
	if a.kind() != b.kind() {
		l.failAt(at, "attempt to compare %s with %s", a.kind(), b.kind())
	}
	f := l.commonMetamethod(a, b, "__lt")
	if f.isNil() {
		l.failAt(at, "attempt to compare two %s values", a.kind())
	}
	return f
}

// length implements the # operator. Lua 5.1 ignores __len for tables.
func (l *state) length(at *site, v value) int {
	if t := v.table(); t != nil {
		return t.length()
	}
	if !v.isString() {
		l.failOperand(at, 0, "get length of", v)
	}
	return len(v.s)
}

// concat pops the values in l.stack[from:l.top], and concatenates them from right to left.
func (l *state) concat(at *site, from int) value {
	for l.top > from+1 {
		// Join all strings and numbers at the top in one step. If there are fewer than two, apply
		// __concat to the top two values.
		first := l.top
		for first > from && l.stack[first-1].isText() {
			first--
		}
		var joined value
		if l.top-first >= 2 {
			joined = l.join(at, l.stack[first:l.top])
		} else {
			first = l.top - 2
			joined = l.concatByHandler(at, first-from, l.stack[first], l.stack[first+1])
		}
		l.stack[first], l.top = joined, first+1
	}
	return l.popFirst(from)
}

// join concatenates strings and numbers.
func (l *state) join(at *site, parts []value) value {
	size := 0
	for i := range parts {
		if parts[i].isNumber() {
			parts[i] = l.numberString(parts[i].n)
		}
		size += len(parts[i].s)
		if size > MaxString {
			l.failTooLarge(at)
		}
	}
	l.accountString(size)
	b := slices.Grow(l.scratch, size)
	for i := range parts {
		b = append(b, parts[i].s...)
	}
	return l.scratchString(b)
}

func (l *state) concatByHandler(at *site, operand int, left, right value) value {
	f := l.eitherMetamethod(left, right, "__concat")
	if f.isNil() && left.isText() {
		l.failOperand(at, operand+1, "concatenate", right)
	}
	if f.isNil() {
		l.failOperand(at, operand, "concatenate", left)
	}
	return l.apply(at, f, left, right)
}
