// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strconv"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// A rewriter replaces the constructs that gopher-lua compiles or runs differently from Lua 5.1
// by equivalent ones, and counts what compiling the result will cost (budget.go). This file has
// the statements; rewrite_expr.go has the expressions.
type rewriter struct {
	// globals has the predefined globals that the script names. The value is true if the script
	// does more with one than read its fields.
	globals    map[string]bool
	maskedGoto string
	deferred   []deferredConstant

	// The position in the tree.
	function *function
	loop     *loop // the innermost one of the function, or nil
	level    int
	locals   int // in scope, those of enclosing functions included

	// Totals so far.
	nodes         int
	functions     int
	constantTests int // conditions and left operands of and/or that are constant
	work          int
}

// A function is what the rewriter knows of the function that it is in.
type function struct {
	depth     int                // 1 for the chunk
	constants map[lua.LValue]int // those that the compiler gets, and all names, by order of first use
	defers    bool
}

// A loop is what the rewriter knows of the loop that it is in.
type loop struct {
	ifs          int // open if statements
	breaks       bool
	breaksAlways bool // it has a break outside any if
}

func newRewriter(sum string) *rewriter {
	return &rewriter{globals: map[string]bool{}, maskedGoto: "goto" + sum[:20], function: &function{}}
}

// at gives a new node the line of another.
func at[T ast.PositionHolder](place ast.PositionHolder, node T) T {
	node.SetLine(place.Line())
	return node
}

func nameAt(place ast.PositionHolder, name string) ast.Expr {
	return at(place, &ast.IdentExpr{Value: name})
}

// body rewrites the statements of a function.
func (w *rewriter) body(all []ast.Stmt, parameters []string) []ast.Stmt {
	outerFunction, outerLoop := w.function, w.loop
	w.function = &function{depth: outerFunction.depth + 1, constants: map[lua.LValue]int{}}
	w.loop = nil
	w.block(all, parameters...)
	if w.function.defers { // as the first constant, deferredName is found at once
		first := at(all[0], &ast.LocalAssignStmt{Names: []string{"(first)"}, Exprs: []ast.Expr{w.deferConstant(all[0], lua.LNil)}})
		all = slices.Insert(all, 0, scoped(first))
	}
	w.function, w.loop = outerFunction, outerLoop
	return all
}

// block rewrites statements in place, in a scope that begins with some variables.
func (w *rewriter) block(all []ast.Stmt, variables ...string) {
	outer := w.locals
	w.declare(variables)
	w.stmts(all)
	w.locals = outer
}

func (w *rewriter) stmts(all []ast.Stmt) {
	for i, s := range all {
		w.enter(s)
		all[i] = w.stmt(s)
		w.level--
	}
}

func (w *rewriter) declare(names []string) {
	w.locals += len(names)
	for i, name := range names {
		names[i] = w.unmask(name)
	}
}

// scoped puts statements between do and end.
func scoped(all ...ast.Stmt) ast.Stmt { return at(all[0], &ast.DoBlockStmt{Stmts: all}) }

// stmt returns the replacement of a statement.
func (w *rewriter) stmt(s ast.Stmt) ast.Stmt {
	switch s := s.(type) {
	case *ast.AssignStmt:
		return w.assignment(s)
	case *ast.LocalAssignStmt:
		w.local(s)
	case *ast.FuncCallStmt:
		s.Expr = w.expr(s.Expr)
	case *ast.DoBlockStmt:
		w.block(s.Stmts)
	case *ast.IfStmt:
		w.branch(s)
	case *ast.WhileStmt:
		w.while(s)
	case *ast.RepeatStmt:
		w.repeat(s)
	case *ast.NumberForStmt:
		w.numericFor(s)
	case *ast.GenericForStmt:
		return w.genericFor(s)
	case *ast.FuncDefStmt:
		w.definition(s)
	case *ast.ReturnStmt:
		w.exprs(s.Exprs)
	case *ast.BreakStmt:
		if w.loop != nil {
			w.loop.breaks = true
			w.loop.breaksAlways = w.loop.breaksAlways || w.loop.ifs == 0
		}
	default: // a label of Lua 5.2
		refuse(s.Line(), "unexpected symbol near ':'")
	}
	return s
}

func (w *rewriter) local(s *ast.LocalAssignStmt) {
	w.declare(s.Names)
	w.exprs(s.Exprs)
	if len(s.Exprs) != 1 {
		return
	}
	// gopher-lua takes "local f = function" for "local function f", in which f is already in
	// scope, unless another value follows. The parser gives only the latter form a last line.
	if _, ok := s.Exprs[0].(*ast.FunctionExpr); ok && s.LastLine() == 0 {
		s.Exprs = append(s.Exprs, at(s, &ast.NilExpr{}))
	}
}

func (w *rewriter) definition(s *ast.FuncDefStmt) {
	if s.Name.Func != nil {
		w.target(s.Name.Func)
	} else {
		s.Name.Receiver = w.expr(s.Name.Receiver)
		s.Name.Method = w.method(s, s.Name.Method)
	}
	w.expr(s.Func)
}

// target rewrites the left side of an assignment in place.
func (w *rewriter) target(e ast.Expr) {
	field, ok := e.(*ast.AttrGetExpr)
	if !ok {
		w.expr(e)
		return
	}
	field.Object = w.expr(field.Object)
	field.Key = w.expr(field.Key)
}

// assignment routes the values through new locals, unless the compiler is right without them.
// It writes a local while it still computes: the next value of a list, or the rest of an and/or.
func (w *rewriter) assignment(s *ast.AssignStmt) ast.Stmt {
	for _, e := range s.Lhs {
		w.target(e)
	}
	w.exprs(s.Rhs)
	if len(s.Lhs) == 1 && len(s.Rhs) == 1 && assignsDirectly(s.Lhs[0], s.Rhs[0]) {
		// One target takes one value anyway, and a value in parentheses would be computed in the
		// target's register, overwriting the locals after it.
		setSingle(s.Rhs[0], false)
		return s
	}
	values := at(s, &ast.LocalAssignStmt{})
	newLocal := func() ast.Expr {
		name := "(value " + strconv.Itoa(len(values.Names)) + ")"
		values.Names = append(values.Names, name)
		return nameAt(s, name)
	}
	for _, e := range s.Lhs {
		if field, ok := e.(*ast.AttrGetExpr); ok {
			values.Exprs = append(values.Exprs, field.Object, field.Key)
			field.Object = newLocal()
			field.Key = newLocal()
		}
	}
	values.Exprs = append(values.Exprs, s.Rhs...)
	var stores []ast.Stmt
	for _, e := range s.Lhs {
		stores = append(stores, at(s, &ast.AssignStmt{Lhs: []ast.Expr{e}, Rhs: []ast.Expr{newLocal()}}))
	}
	slices.Reverse(stores) // Lua stores from right to left
	return scoped(append([]ast.Stmt{values}, stores...)...)
}

func assignsDirectly(target, value ast.Expr) bool {
	if field, ok := target.(*ast.AttrGetExpr); ok {
		return literal(field.Object) == nil // the instruction takes no constant for the table
	}
	_, logical := value.(*ast.LogicalOpExpr)
	return !logical
}

func (w *rewriter) branch(s *ast.IfStmt) {
	s.Condition = w.condition(s.Condition)
	if w.loop != nil {
		w.loop.ifs++
		defer func() { w.loop.ifs-- }()
	}
	w.block(s.Then)
	w.block(s.Else)
}

// inLoop calls rewrite for the repeated parts of a loop, and reports whether the loop needs a
// prologue, which avoids two faults of the compiler:
//
//   - A jump back to an instruction that is itself a jump goes astray. Only a break or the test
//     of a constant can compile to a jump as the first instruction.
//   - A break closes the upvalues of inner blocks only if the loop's own block has one.
func (w *rewriter) inLoop(s ast.Stmt, rewrite func()) (needsPrologue bool) {
	before := *w
	this := &loop{}
	w.loop = this
	rewrite()
	w.loop, w.locals = before.loop, before.locals
	if w.nodes-before.nodes > maxLoopNodes {
		refuse(s.Line(), "control structure too long")
	}
	mayJumpFirst := this.breaksAlways || w.constantTests > before.constantTests
	mayLeaveUpvalues := this.breaks && w.functions > before.functions
	return mayJumpFirst || mayLeaveUpvalues
}

// withPrologue puts "local p; if p then p = function() return p end end" before a loop's body.
func (w *rewriter) withPrologue(s ast.Stmt, body []ast.Stmt) []ast.Stmt {
	const name = "(prologue)"
	w.countFunction(s)
	p := []ast.Expr{nameAt(s, name)}
	closure := at(s, &ast.FunctionExpr{ParList: &ast.ParList{}, Stmts: []ast.Stmt{at(s, &ast.ReturnStmt{Exprs: p})}})
	capture := at(s, &ast.AssignStmt{Lhs: p, Rhs: []ast.Expr{closure}})
	return append([]ast.Stmt{
		at(s, &ast.LocalAssignStmt{Names: []string{name}}),
		at(s, &ast.IfStmt{Condition: p[0], Then: []ast.Stmt{capture}}),
	}, body...)
}

func (w *rewriter) while(s *ast.WhileStmt) {
	constantCondition := false
	needsPrologue := w.inLoop(s, func() {
		if _, endless := s.Condition.(*ast.TrueExpr); !endless {
			before := w.constantTests
			s.Condition = w.condition(s.Condition)
			constantCondition = w.constantTests > before
		}
		w.stmts(s.Stmts)
	})
	if constantCondition { // the condition is the first instruction here; a table is true
		s.Condition = at(s, &ast.LogicalOpExpr{Operator: "and", Lhs: at(s, &ast.TableExpr{}), Rhs: s.Condition})
	}
	if needsPrologue {
		s.Stmts = w.withPrologue(s, s.Stmts)
	}
}

func (w *rewriter) repeat(s *ast.RepeatStmt) {
	needsPrologue := w.inLoop(s, func() {
		w.stmts(s.Stmts)
		s.Condition = w.condition(s.Condition)
	})
	if needsPrologue {
		s.Stmts = w.withPrologue(s, s.Stmts)
	}
}

// hiddenLocals is how many variables of its own a for loop has.
const hiddenLocals = 3

func (w *rewriter) numericFor(s *ast.NumberForStmt) {
	s.Name = w.unmask(s.Name)
	s.Init = w.bound(s.Init)
	s.Limit = w.bound(s.Limit)
	if s.Step != nil {
		s.Step = w.bound(s.Step)
	} else {
		s.Step = w.constant(numberAt(s, 1))
	}
	needsPrologue := w.inLoop(s, func() {
		w.locals += hiddenLocals + 1
		w.stmts(s.Stmts)
	})
	if needsPrologue {
		s.Stmts = w.withPrologue(s, s.Stmts)
	}
}

// bound returns the replacement of a bound of a numeric loop: Lua accepts a string there.
func (w *rewriter) bound(e ast.Expr) ast.Expr {
	switch e.(type) {
	case *ast.NumberExpr, *ast.UnaryLenOpExpr, *ast.UnaryMinusOpExpr:
		return w.expr(e)
	}
	return w.operator(e, boundName, w.expr(e))
}

// genericFor evaluates the iterator, its state and its control value into new locals, unless
// they come from one call of a named function. The compiler counts them by the loop's variables,
// and misplaces the result of a call that gives the function.
func (w *rewriter) genericFor(s *ast.GenericForStmt) ast.Stmt {
	direct := len(s.Exprs) == 1 && isNamedCall(s.Exprs[0])
	w.exprs(s.Exprs)
	needsPrologue := w.inLoop(s, func() {
		w.locals += 2 * hiddenLocals
		w.declare(s.Names)
		w.stmts(s.Stmts)
	})
	if needsPrologue {
		s.Stmts = w.withPrologue(s, s.Stmts)
	}
	if direct {
		return s
	}
	values := at(s, &ast.LocalAssignStmt{Names: []string{"(iterator)", "(state)", "(control)"}, Exprs: s.Exprs})
	s.Exprs = nil
	for _, name := range values.Names {
		s.Exprs = append(s.Exprs, nameAt(s, name))
	}
	return scoped(values, s)
}

// isNamedCall reports whether an expression is like pairs(t), with all its results.
func isNamedCall(e ast.Expr) bool {
	call, ok := e.(*ast.FuncCallExpr)
	if !ok || call.AdjustRet {
		return false
	}
	_, named := call.Func.(*ast.IdentExpr)
	return named
}
