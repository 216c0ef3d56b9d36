// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"

	"github.com/yuin/gopher-lua/ast"
)

// A statement is a compiled Lua statement. When it starts, the stack holds nothing above the
// function's locals.
//
// Evaluating any expression may reallocate the stack, so a statement must compute a value before it
// indexes the stack to store that value.
type statement func(l *state) flow

// A flow says where control goes after a statement.
type flow uint8

const (
	proceeds flow = iota
	breaks
	returns   // the results have been pushed
	tailCalls // the arguments have been pushed, followed by the Lua function to call
)

// afterLoop returns the flow of a loop whose body has ended with f. A break ends only the loop,
// while a return propagates.
func (f flow) afterLoop() flow {
	if f == breaks {
		return proceeds
	}
	return f
}

func (c *compiler) statements(all []ast.Stmt) statement {
	compiled := make([]statement, len(all))
	for i, s := range all {
		compiled[i] = c.statement(s)
	}
	if len(compiled) == 1 {
		return compiled[0]
	}
	return func(l *state) flow {
		for _, s := range compiled {
			if ending := s(l); ending != proceeds {
				return ending
			}
		}
		return proceeds
	}
}

func (c *compiler) block(all []ast.Stmt) statement {
	first := c.nextSlot()
	return c.endScope(first, c.statements(all))
}

func (c *compiler) statement(s ast.Stmt) statement {
	c.enter(s)
	defer c.leave()
	switch s := s.(type) {
	case *ast.LocalAssignStmt:
		return c.declaration(s)
	case *ast.AssignStmt:
		if len(s.Lhs) == 1 && len(s.Rhs) == 1 {
			return c.assignment(s.Lhs[0], c.expression(s.Rhs[0]))
		}
		return c.multipleAssignment(s)
	case *ast.FuncDefStmt:
		return c.definition(s)
	case *ast.FuncCallStmt:
		call := c.call(s.Expr.(*ast.FuncCallExpr))
		return func(l *state) flow {
			call.first(l)
			return proceeds
		}
	case *ast.DoBlockStmt:
		return c.block(s.Stmts)
	case *ast.IfStmt:
		return c.branch(s)
	case *ast.WhileStmt:
		return c.while(s)
	case *ast.RepeatStmt:
		return c.repeat(s)
	case *ast.NumberForStmt:
		return c.numericFor(s)
	case *ast.GenericForStmt:
		return c.genericFor(s)
	case *ast.ReturnStmt:
		return c.results(s.Exprs)
	case *ast.BreakStmt:
		if c.function.loops == 0 {
			failCompile(s.Line(), "no loop to break")
		}
		return func(*state) flow { return breaks }
	}
	failCompile(s.Line(), "unexpected symbol near ':'") // only a Lua 5.2 label reaches this point
	return nil
}

func (c *compiler) declaration(s *ast.LocalAssignStmt) statement {
	first, count := c.nextSlot(), len(s.Names)
	// The parser sets LastLine only for "local function f". In that form, f is in scope within its
	// own body.
	if s.LastLine() != 0 {
		c.declare(s.Line(), s.Names...)
		return setLocal(first, c.expression(s.Exprs[0]))
	}
	if count == 1 && len(s.Exprs) == 1 {
		source := c.expression(s.Exprs[0])
		c.declare(s.Line(), s.Names...)
		return setLocal(first, source)
	}
	values := c.list(s.Exprs)
	c.declare(s.Line(), s.Names...)
	return func(l *state) flow {
		from := l.top
		values.push(l)
		l.popLocals(from, first, count)
		return proceeds
	}
}

// popLocals pops the values in l.stack[from:l.top], and assigns them to consecutive locals. first
// is the index of the first local, and count is the number of locals. Missing values become nil.
func (l *state) popLocals(from, first, count int) {
	l.setTop(from + count)
	l.moveDown(l.base+first, from)
	l.top = from
}

func setLocal(slot int, source expression) statement {
	return func(l *state) flow {
		v := source(l)
		l.stack[l.base+slot] = v
		return proceeds
	}
}

func (c *compiler) assignment(target ast.Expr, source expression) statement {
	if field, ok := target.(*ast.AttrGetExpr); ok {
		at, container, key := c.site(field, field.Object), c.operand(field.Object), c.operand(field.Key)
		return func(l *state) flow {
			t, k := container.evaluate(l), key.evaluate(l)
			v := source(l)
			l.store(at, container.current(l, t), key.current(l, k), v)
			return proceeds
		}
	}
	name := target.(*ast.IdentExpr).Value
	if c.visible[name] == nil {
		at, key := c.site(target), str(c.unmask(name))
		return func(l *state) flow {
			l.store(at, l.globals.value(), key, source(l))
			return proceeds
		}
	}
	where := c.locate(target.Line(), c.function, c.visible[name])
	if where.local {
		return setLocal(where.index, source)
	}
	c.visible[name].use.assigned = true
	return func(l *state) flow {
		v := source(l)
		if u := l.closure.upvalues[where.index]; u.journal != nil {
			keepFirst(&u.journal.upvalues, u, u.closed)
		}
		*l.upvalueRef(where.index) = v
		return proceeds
	}
}

// multipleAssignment compiles an assignment with several targets or values. The code pushes the
// tables and keys of the targets, followed by the values. As in Lua, it then assigns the values
// from right to left.
func (c *compiler) multipleAssignment(s *ast.AssignStmt) statement {
	if len(s.Lhs) > maxLocals {
		failCompile(s.Line(), "too many local variables")
	}
	c.bytes += len(s.Lhs) * nodeBytes
	var places []ast.Expr
	for _, target := range s.Lhs {
		if field, ok := target.(*ast.AttrGetExpr); ok {
			places = append(places, field.Object, field.Key)
		}
	}
	values, size := c.list(slices.Concat(places, s.Rhs)), len(places)+len(s.Lhs)
	// Compile one store per target. Each store reads its operands at fixed depths below the top of
	// the stack.
	stores, placeDepth := make([]statement, len(s.Lhs)), size
	for i, target := range s.Lhs {
		source := pushed(len(s.Lhs) - i)
		field, ok := target.(*ast.AttrGetExpr)
		if !ok {
			stores[i] = c.assignment(target, source)
			continue
		}
		at, container, key := c.site(field, field.Object), pushed(placeDepth), pushed(placeDepth-1)
		placeDepth -= 2
		stores[i] = func(l *state) flow {
			l.store(at, container(l), key(l), source(l))
			return proceeds
		}
	}
	slices.Reverse(stores)
	return func(l *state) flow {
		from := l.top
		values.push(l)
		l.setTop(from + size)
		for _, store := range stores {
			store(l)
		}
		l.top = from
		return proceeds
	}
}

// pushed returns an expression that reads the value depth slots below the top of the stack.
func pushed(depth int) expression {
	return func(l *state) value { return l.stack[l.top-depth] }
}

func (c *compiler) definition(s *ast.FuncDefStmt) statement {
	target := s.Name.Func
	if target == nil {
		target = &ast.AttrGetExpr{Object: s.Name.Receiver, Key: &ast.StringExpr{Value: s.Name.Method}}
		target.SetLine(s.Line())
		s.Func.ParList.Names = slices.Insert(s.Func.ParList.Names, 0, "self")
	}
	return c.assignment(target, c.expression(s.Func))
}

// branch compiles an if statement. The parser represents elseif as nested ifs, which branch
// flattens into one loop. Otherwise a recursive call in a late arm would use one Go stack frame for
// each earlier arm.
func (c *compiler) branch(s *ast.IfStmt) statement {
	type arm struct {
		condition expression
		then      statement
	}
	var arms []arm
	var rest []ast.Stmt
	for ; s != nil; s = soleBranch(rest) {
		arms = append(arms, arm{c.expression(s.Condition), c.block(s.Then)})
		c.bytes += nodeBytes
		rest = s.Else
	}
	var otherwise statement
	if len(rest) > 0 {
		otherwise = c.block(rest)
	}
	return func(l *state) flow {
		for _, a := range arms {
			if a.condition(l).isTrue() {
				return a.then(l)
			}
		}
		if otherwise != nil {
			return otherwise(l)
		}
		return proceeds
	}
}

// soleBranch returns the block's only statement if that is an if statement, and nil otherwise.
func soleBranch(block []ast.Stmt) *ast.IfStmt {
	if len(block) != 1 {
		return nil
	}
	s, _ := block[0].(*ast.IfStmt)
	return s
}

// loopBody compiles statements in which break is allowed. The caller must call endScope.
func (c *compiler) loopBody(all []ast.Stmt) statement {
	c.function.loops++
	body := c.statements(all)
	c.function.loops--
	return body
}

func (c *compiler) while(s *ast.WhileStmt) statement {
	condition, first := c.expression(s.Condition), c.nextSlot()
	return loop(condition, c.endScope(first, c.loopBody(s.Stmts)))
}

func loop(condition expression, body statement) statement {
	return func(l *state) flow {
		for condition(l).isTrue() {
			l.step()
			if ending := body(l); ending != proceeds {
				return ending.afterLoop()
			}
		}
		return proceeds
	}
}

// repeat compiles a repeat-until loop. The condition is compiled as part of the body, because it
// can read the body's locals.
func (c *compiler) repeat(s *ast.RepeatStmt) statement {
	first := c.nextSlot()
	body := c.loopBody(s.Stmts)
	until := c.expression(s.Condition)
	return loop(constant(boolean(true)), c.endScope(first, func(l *state) flow {
		ending := body(l)
		if ending == proceeds && until(l).isTrue() {
			return breaks
		}
		return ending
	}))
}

func (c *compiler) numericFor(s *ast.NumberForStmt) statement {
	at, slot := c.site(s), c.nextSlot()
	initial, final, increment := c.expression(s.Init), c.expression(s.Limit), constant(number(1))
	if s.Step != nil {
		increment = c.expression(s.Step)
	}
	c.declare(s.Line(), s.Name)
	body := c.endScope(slot, c.loopBody(s.Stmts))
	return func(l *state) flow {
		from, to, by := initial(l), final(l), increment(l)
		i, limit, step := l.loopBound(at, from, "initial value"), l.loopBound(at, to, "limit"), l.loopBound(at, by, "step")
		// Like Lua, subtract the step and add it again, which can change the rounding.
		i -= step
		for i += step; (step > 0 && i <= limit) || (step <= 0 && i >= limit); i += step {
			l.step()
			l.stack[l.base+slot] = number(i)
			if ending := body(l); ending != proceeds {
				return ending.afterLoop()
			}
		}
		return proceeds
	}
}

func (l *state) loopBound(at *site, v value, role string) float64 {
	l.stepIfLong(v)
	n, ok := asNumber(v)
	if !ok {
		l.failAt(at, "'for' %s must be a number", role)
	}
	return n
}

// iterated returns t if a loop's header is pairs(t) or ipairs(t), and otherwise nil.
func (c *compiler) iterated(header []ast.Expr) ast.Expr {
	call, isCall := header[0].(*ast.FuncCallExpr)
	if !isCall || len(call.Args) != 1 {
		return nil
	}
	name, isName := call.Func.(*ast.IdentExpr)
	if isName && c.visible[name.Value] == nil && (name.Value == "pairs" || name.Value == "ipairs") {
		return call.Args[0]
	}
	return nil
}

func (c *compiler) genericFor(s *ast.GenericForStmt) statement {
	c.inspected = c.iterated(s.Exprs)
	at, values, first, count := c.site(s), c.list(s.Exprs), c.nextSlot(), len(s.Names)
	c.declare(s.Line(), s.Names...)
	body := c.endScope(first, c.loopBody(s.Stmts))
	return func(l *state) flow {
		// The expression list gives the iterator function, its state, and the initial control
		// value.
		from := l.top
		values.push(l)
		l.setTop(from + 3)
		iterator, subject, control := l.stack[from], l.stack[from+1], l.stack[from+2]
		l.top = from
		if t := subject.table(); iterator == nextItemFunc && t != nil && control == number(0) && count <= 2 {
			return l.forEachItem(t, first, count, body)
		}
		for {
			l.push(subject)
			l.push(control)
			l.call(at, iterator, from)
			l.popLocals(from, first, count)
			control = l.stack[l.base+first]
			if control.isNil() {
				return proceeds
			}
			if ending := body(l); ending != proceeds {
				return ending.afterLoop()
			}
		}
	}
}

// forEachItem runs a loop over ipairs(t) without a function call for each item. The loop has one or
// two variables (count), whose slots start at first.
func (l *state) forEachItem(t *table, first, count int, body statement) flow {
	for i := 1; ; i++ {
		l.step()
		item := t.item(i)
		if item.isNil() {
			return proceeds
		}
		l.stack[l.base+first] = number(i)
		if count == 2 {
			l.stack[l.base+first+1] = item
		}
		if ending := body(l); ending != proceeds {
			return ending.afterLoop()
		}
	}
}

func (c *compiler) results(all []ast.Expr) statement {
	if len(all) == 1 {
		if e, ok := all[0].(*ast.FuncCallExpr); ok && !e.AdjustRet {
			return c.call(e).tail
		}
	}
	values := c.list(all)
	return func(l *state) flow {
		values.push(l)
		return returns
	}
}
