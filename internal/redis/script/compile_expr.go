// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"
	"math/bits"

	"github.com/yuin/gopher-lua/ast"
)

// An expression is compiled code that produces one value. It leaves the top of the stack unchanged.
type expression func(l *state) value

func constant(v value) expression { return func(*state) value { return v } }

func (c *compiler) expression(e ast.Expr) expression {
	c.enter(e)
	defer c.leave()
	switch e := e.(type) {
	case *ast.NilExpr:
		return constant(value{})
	case *ast.TrueExpr:
		return constant(boolean(true))
	case *ast.FalseExpr:
		return constant(boolean(false))
	case *ast.StringExpr:
		c.bytes += len(e.Value)
		return constant(str(c.unmask(e.Value)))
	case *ast.NumberExpr:
		n, ok := numberOf(e.Value)
		if !ok {
			failCompile(e.Line(), "malformed number near '%s'", e.Value)
		}
		return constant(number(n))
	case *ast.Comma3Expr:
		c.useVarargs(e)
		return firstVararg
	case *ast.IdentExpr:
		return c.variable(e)
	case *ast.AttrGetExpr:
		return c.index(e)
	case *ast.TableExpr:
		return c.constructor(e)
	case *ast.FuncCallExpr:
		return c.call(e).first
	case *ast.FunctionExpr:
		c.countFunction(e)
		p := c.prototype(e.Line(), e.ParList, e.Stmts)
		return func(l *state) value { return l.newClosure(p) }
	case *ast.LogicalOpExpr:
		return c.logical(e)
	case *ast.RelationalOpExpr:
		return c.comparison(e)
	case *ast.StringConcatOpExpr:
		return c.concatenation(e)
	case *ast.ArithmeticOpExpr:
		return c.arithmetic(e)
	case *ast.UnaryMinusOpExpr:
		return c.negation(e)
	case *ast.UnaryNotOpExpr:
		inner := c.expression(e.Expr)
		return func(l *state) value { return boolean(!inner(l).isTrue()) }
	case *ast.UnaryLenOpExpr:
		c.inspected = e.Expr
		at, inner := c.site(e, e.Expr), c.expression(e.Expr)
		return func(l *state) value { return number(l.length(at, inner(l))) }
	}
	panic(fmt.Sprintf("an expression of an unknown kind: %T", e))
}

// An operand is an expression that is evaluated before other operands of the same operation.
//
// Lua reads a local variable only when the operation runs. For example, in n + f(), the sum uses
// the value that f has assigned to the local n. To match that, call the method evaluate in source
// order, and the method current just before the operation.
type operand struct {
	other expression // the compiled expression; nil if the operand is the local in slot
	slot  int
}

func (c *compiler) operand(e ast.Expr) operand {
	compiled := c.expression(e)
	if slot := c.slotOf(e); slot >= 0 {
		return operand{slot: slot}
	}
	return operand{other: compiled}
}

// evaluate evaluates an operand that is not a local. Pass its result to current.
func (o operand) evaluate(l *state) value {
	if o.other == nil {
		return value{}
	}
	return o.other(l)
}

// current returns the operand's value at the time of the operation. For a local, that is its
// present value. For any other operand, it is the argument, which must be the earlier result of
// evaluate.
func (o operand) current(l *state, evaluated value) value {
	if o.other == nil {
		return l.stack[l.base+o.slot]
	}
	return evaluated
}

func (c *compiler) variable(e *ast.IdentExpr) expression {
	v := c.visible[e.Value]
	if v == nil {
		name := c.fieldName(c.site(e), e.Value)
		return func(l *state) value { return name.of(l, l.globals.value()) }
	}
	where := c.locate(e.Line(), c.function, v)
	if where.local {
		return func(l *state) value { return l.stack[l.base+where.index] }
	}
	v.use.exposed = v.use.exposed || c.inspected != e
	return func(l *state) value { return *l.upvalueRef(where.index) }
}

// A fieldName is a constant table key, whose hash is computed at compile time.
type fieldName struct {
	at   *site
	name string
	hash uint64
}

func (c *compiler) fieldName(at *site, masked string) *fieldName {
	name := c.unmask(masked)
	c.bytes += nodeBytes + len(name)
	return &fieldName{at, name, hashOf(str(name))}
}

func (f *fieldName) of(l *state, container value) value {
	if t := container.table(); t != nil {
		if v := t.hashedField(f.name, f.hash); !v.isNil() || t.meta == nil {
			return v
		}
	}
	return l.index(f.at, container, str(f.name))
}

func (c *compiler) index(e *ast.AttrGetExpr) expression {
	at := c.site(e, e.Object)
	c.inspected = e.Object
	if key, ok := e.Key.(*ast.StringExpr); ok {
		container, name := c.expression(e.Object), c.fieldName(at, key.Value)
		return func(l *state) value { return name.of(l, container(l)) }
	}
	container, key := c.operand(e.Object), c.expression(e.Key)
	return func(l *state) value {
		t, k := container.evaluate(l), key(l)
		return l.index(at, container.current(l, t), k)
	}
}

func (c *compiler) logical(e *ast.LogicalOpExpr) expression {
	left, right, decisive := c.expression(e.Lhs), c.expression(e.Rhs), e.Operator == "or"
	return func(l *state) value {
		if v := left(l); v.isTrue() == decisive {
			return v
		}
		return right(l)
	}
}

func (c *compiler) comparison(e *ast.RelationalOpExpr) expression {
	at, left, right, operator := c.site(e), c.operand(e.Lhs), c.expression(e.Rhs), e.Operator
	return func(l *state) value {
		a, b := left.evaluate(l), right(l)
		a = left.current(l, a)
		switch operator {
		case "==":
			return boolean(l.equal(at, a, b))
		case "~=":
			return boolean(!l.equal(at, a, b))
		case "<":
			return boolean(l.less(at, a, b))
		case ">":
			return boolean(l.less(at, b, a))
		case "<=":
			return boolean(l.lessOrEqual(at, a, b))
		}
		return boolean(l.lessOrEqual(at, b, a))
	}
}

func (c *compiler) arithmetic(e *ast.ArithmeticOpExpr) expression {
	at, left, right, operator := c.site(e, e.Lhs, e.Rhs), c.operand(e.Lhs), c.expression(e.Rhs), e.Operator[0]
	return func(l *state) value {
		a, b := left.evaluate(l), right(l)
		a = left.current(l, a)
		if a.isNumber() && b.isNumber() {
			return number(calculate(operator, a.n, b.n))
		}
		return l.arithmetic(at, operator, a, b)
	}
}

func (c *compiler) negation(e *ast.UnaryMinusOpExpr) expression {
	at, inner := c.site(e, e.Expr), c.expression(e.Expr)
	return func(l *state) value {
		v := inner(l)
		if v.isNumber() {
			return number(-v.n)
		}
		return l.arithmetic(at, negation, v, v)
	}
}

// concatenation compiles a chain such as a .. b .. c, which is parsed as a .. (b .. c), into a
// single operation.
func (c *compiler) concatenation(e *ast.StringConcatOpExpr) expression {
	operands := []ast.Expr{e.Lhs, e.Rhs}
	for {
		last := len(operands) - 1
		more, ok := operands[last].(*ast.StringConcatOpExpr)
		if !ok {
			break
		}
		operands = append(operands[:last], more.Lhs, more.Rhs)
	}
	at, parts := c.site(e, operands...), &expressionList{single: c.expressions(operands)}
	return func(l *state) value {
		from := l.top
		parts.push(l)
		return l.concat(at, from)
	}
}

func (c *compiler) expressions(all []ast.Expr) []expression {
	compiled := make([]expression, len(all))
	for i, e := range all {
		compiled[i] = c.expression(e)
	}
	return compiled
}

// An expressionList is a compiled list of expressions. The last expression may produce any number
// of values.
type expressionList struct {
	single []expression
	rest   func(l *state) // pushes the values of a final call or "..."; nil if there is none
}

func (c *compiler) list(all []ast.Expr) *expressionList {
	if last := len(all) - 1; last >= 0 && isMultiple(all[last]) {
		return &expressionList{c.expressions(all[:last]), c.multiple(all[last])}
	}
	return &expressionList{single: c.expressions(all)}
}

func (s *expressionList) push(l *state) {
	for _, e := range s.single {
		l.push(e(l))
	}
	if s.rest != nil {
		s.rest(l)
	}
}

// isMultiple reports whether an expression can have several values.
func isMultiple(e ast.Expr) bool {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		return !e.AdjustRet
	case *ast.Comma3Expr:
		return !e.AdjustRet
	}
	return false
}

// multiple compiles a call or "..." into code that pushes all of its values.
func (c *compiler) multiple(e ast.Expr) func(l *state) {
	c.enter(e)
	defer c.leave()
	if call, ok := e.(*ast.FuncCallExpr); ok {
		return c.call(call).push
	}
	c.useVarargs(e)
	return pushVarargs
}

func (c *compiler) useVarargs(e ast.Expr) {
	if !c.function.proto.variadic {
		failCompile(e.Line(), "cannot use '...' outside a vararg function near '...'")
	}
	c.function.usesVarargs = true
}

func firstVararg(l *state) value {
	if l.varargs == 0 {
		return value{}
	}
	return l.stack[l.base-l.varargs]
}

func pushVarargs(l *state) {
	l.step()
	for slot := l.base - l.varargs; slot < l.base; slot++ {
		l.push(l.stack[slot])
	}
}

// A compiledCall is a compiled function call or method call.
type compiledCall struct {
	at     *site
	callee expression // the function, or the receiver in a method call
	method *fieldName // nil unless this is a method call
	args   expressionList
}

func (c *compiler) call(e *ast.FuncCallExpr) *compiledCall {
	c.bytes += nodeBytes
	if e.Func != nil {
		return &compiledCall{at: c.site(e, e.Func), callee: c.expression(e.Func), args: *c.list(e.Args)}
	}
	at, method := c.site(e), c.fieldName(c.site(e, e.Receiver), e.Method)
	at.operands = []label{{"method", method.name}}
	return &compiledCall{at: at, callee: c.expression(e.Receiver), method: method, args: *c.list(e.Args)}
}

// prepare evaluates the callee, pushes the arguments, and returns the value to call.
func (c *compiledCall) prepare(l *state) value {
	callee := c.callee(l)
	if c.method != nil {
		l.push(callee)
		callee = c.method.of(l, callee)
	}
	c.args.push(l)
	return callee
}

// push makes the call, and leaves all its results on the stack.
func (c *compiledCall) push(l *state) {
	from := l.top
	l.call(c.at, c.prepare(l), from)
}

// first makes the call, and returns its first result.
func (c *compiledCall) first(l *state) value {
	from := l.top
	l.call(c.at, c.prepare(l), from)
	return l.popFirst(from)
}

// tail runs the statement "return f(...)". A Lua function is invoked as a tail call. A library
// function is called normally, so that its errors report the caller's line.
func (c *compiledCall) tail(l *state) flow {
	from := l.top
	callee := c.prepare(l)
	f := callee.function()
	if f == nil {
		f = l.callHandler(c.at, callee, from)
	}
	if f.native != nil {
		l.call(c.at, f.value(), from)
		return returns
	}
	l.push(f.value())
	return tailCalls
}

// A constructor is a compiled table constructor, {…}.
type constructor struct {
	fields         []constructorField
	rest           func(l *state) // pushes the values of a final call or "..."; nil if there is none
	items, entries int            // the initial sizes of the array part and the hash part
}

type constructorField struct {
	at    *site // nil for a positional item, which has no key
	key   operand
	value expression
}

// itemsPerStore is how many positional items Lua 5.1 collects before it stores them in the table.
// The batch size is observable, because the items overwrite any explicit entries with the same
// keys.
const itemsPerStore = 50

func (c *compiler) constructor(e *ast.TableExpr) expression {
	k := &constructor{fields: make([]constructorField, 0, len(e.Fields))}
	for i, f := range e.Fields {
		switch {
		case f.Key != nil:
			k.fields = append(k.fields, constructorField{c.site(f.Value), c.operand(f.Key), c.expression(f.Value)})
			k.entries++
		case i == len(e.Fields)-1 && isMultiple(f.Value):
			k.rest = c.multiple(f.Value)
		default:
			k.fields = append(k.fields, constructorField{value: c.expression(f.Value)})
			k.items++
		}
	}
	k.items = reservedSlots(k.items)
	return k.build
}

// reservedSlots returns the size of the array part that Lua 5.1 allocates for a constructor: the
// number of items, rounded up to four significant bits.
func reservedSlots(items int) int {
	unit := 1 << max(bits.Len(uint(items))-4, 0)
	return (items + unit - 1) / unit * unit
}

func (k *constructor) build(l *state) value {
	l.account(slotSize * (k.items + 2*k.entries))
	t, from, stored := l.newTable(k.items, k.entries), l.top, 0
	// Store keyed fields immediately. Collect positional items on the stack, and store them in
	// batches.
	for _, f := range k.fields {
		if f.at != nil {
			key, v := f.key.evaluate(l), f.value(l)
			l.store(f.at, t.value(), f.key.current(l, key), v)
			continue
		}
		l.push(f.value(l))
		if l.top-from == itemsPerStore {
			t.setItems(stored, l.stack[from:l.top])
			stored += itemsPerStore
			l.top = from
		}
	}
	if k.rest != nil {
		k.rest(l)
		l.account(slotSize * (l.top - from))
	}
	t.setItems(stored, l.stack[from:l.top])
	l.top = from
	return t.value()
}
