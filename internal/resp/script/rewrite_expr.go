// SPDX-License-Identifier: Apache-2.0

package script

import (
	"fmt"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// maxOperands limits the operands of one call of concat, each of which takes a register.
const maxOperands = 32

func (w *rewriter) exprs(all []ast.Expr) {
	for i, e := range all {
		all[i] = w.expr(e)
	}
}

// expr returns the replacement of an expression.
func (w *rewriter) expr(e ast.Expr) ast.Expr { return w.constant(w.operand(e)) }

// operand is expr for a result that may be folded: a literal is not counted yet.
func (w *rewriter) operand(e ast.Expr) ast.Expr {
	w.enter(e)
	defer func() { w.level-- }()
	switch e := e.(type) {
	case *ast.StringExpr:
		e.Value = w.unmask(e.Value)
	case *ast.IdentExpr:
		w.name(e, true)
	case *ast.AttrGetExpr:
		w.field(e)
	case *ast.TableExpr:
		return w.constructor(e)
	case *ast.FuncCallExpr:
		w.call(e)
	case *ast.FunctionExpr:
		w.countFunction(e)
		e.Stmts = w.body(e.Stmts, e.ParList.Names)
	case *ast.LogicalOpExpr:
		e.Lhs = w.condition(e.Lhs)
		e.Rhs = w.expr(e.Rhs)
	case *ast.RelationalOpExpr:
		e.Lhs = w.expr(e.Lhs)
		e.Rhs = w.expr(e.Rhs)
	case *ast.StringConcatOpExpr:
		return w.concatenation(e)
	case *ast.ArithmeticOpExpr:
		return w.arithmetic(e)
	case *ast.UnaryMinusOpExpr:
		inner := w.operand(e.Expr)
		if n, ok := literal(inner).(lua.LNumber); ok {
			return numberAt(e, -n)
		}
		e.Expr = w.constant(inner)
	case *ast.UnaryNotOpExpr:
		e.Expr = w.condition(e.Expr)
	case *ast.UnaryLenOpExpr:
		return w.operator(e, lengthName, w.expr(e.Expr))
	case *ast.TrueExpr, *ast.FalseExpr, *ast.NilExpr, *ast.NumberExpr, *ast.Comma3Expr:
	default:
		panic(fmt.Sprintf("an expression of an unknown kind: %T", e))
	}
	return e
}

// condition is expr for a value that is tested.
func (w *rewriter) condition(e ast.Expr) ast.Expr {
	e = w.expr(e)
	switch e.(type) {
	case *ast.TrueExpr, *ast.FalseExpr, *ast.NilExpr, *ast.NumberExpr, *ast.StringExpr:
		w.constantTests++
	}
	return e
}

// name notes the use of a variable, which may be a global. whole is false if only a field of it
// is read.
func (w *rewriter) name(e *ast.IdentExpr, whole bool) {
	e.Value = w.unmask(e.Value)
	if predefined[e.Value] != nil {
		w.globals[e.Value] = w.globals[e.Value] || whole
	}
	w.lookUp(e, lua.LString(e.Value))
	w.spend(e, w.locals*w.function.depth) // each enclosing function passes an upvalue on
}

func (w *rewriter) method(place ast.PositionHolder, name string) string {
	name = w.unmask(name)
	w.lookUp(place, lua.LString(name))
	return name
}

func (w *rewriter) field(e *ast.AttrGetExpr) {
	if object, ok := e.Object.(*ast.IdentExpr); ok {
		w.name(object, false)
	} else {
		e.Object = w.expr(e.Object)
	}
	e.Key = w.expr(e.Key)
}

func (w *rewriter) call(e *ast.FuncCallExpr) {
	if e.Func != nil {
		e.Func = w.expr(e.Func)
	} else {
		e.Receiver = w.expr(e.Receiver)
		e.Method = w.method(e, e.Method)
	}
	w.exprs(e.Args)
}

func (w *rewriter) countFunction(place ast.PositionHolder) {
	w.functions++
	if w.functions > maxFunctions {
		refuse(place.Line(), "script has more than %d functions", maxFunctions)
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

// setSingle puts a call or ... in parentheses, or removes them.
func setSingle(e ast.Expr, single bool) {
	switch e := e.(type) {
	case *ast.FuncCallExpr:
		e.AdjustRet = single
	case *ast.Comma3Expr:
		e.AdjustRet = single
	}
}

// operator makes a call of a function of operators.go, with operands that are rewritten already.
func (w *rewriter) operator(place ast.PositionHolder, name string, operands ...ast.Expr) *ast.FuncCallExpr {
	f := at(place, &ast.IdentExpr{Value: name})
	w.name(f, false)
	setSingle(operands[len(operands)-1], true)
	return at(place, &ast.FuncCallExpr{Func: f, Args: operands, AdjustRet: true})
}

// concatenation makes one call for a .. b .. c, which is parsed as a .. (b .. c).
func (w *rewriter) concatenation(e *ast.StringConcatOpExpr) ast.Expr {
	operands := []ast.Expr{e.Lhs, e.Rhs}
	for {
		last := len(operands) - 1
		more, ok := operands[last].(*ast.StringConcatOpExpr)
		if !ok {
			break
		}
		operands = append(operands[:last], more.Lhs, more.Rhs)
	}
	w.exprs(operands)
	if len(operands) <= maxOperands {
		return w.operator(e, concatName, operands...)
	}
	list := at(e, &ast.TableExpr{})
	for i, operand := range operands {
		setSingle(operand, true)
		list.Fields = append(list.Fields, &ast.Field{Key: w.constant(numberAt(e, lua.LNumber(i+1))), Value: operand})
	}
	return w.operator(e, concatListName, list, w.constant(numberAt(e, lua.LNumber(len(operands)))))
}

// arithmetic folds constants, so that the compiler makes none that has not been counted.
func (w *rewriter) arithmetic(e *ast.ArithmeticOpExpr) ast.Expr {
	left := w.operand(e.Lhs)
	right := w.operand(e.Rhs)
	a, leftIsNumber := literal(left).(lua.LNumber)
	b, rightIsNumber := literal(right).(lua.LNumber)
	if leftIsNumber && rightIsNumber {
		return numberAt(e, calculate(e.Operator[0], a, b))
	}
	e.Lhs = w.constant(left)
	e.Rhs = w.constant(right)
	switch e.Operator { // the virtual machine rounds these differently
	case "%":
		return w.operator(e, moduloName, e.Lhs, e.Rhs)
	case "^":
		return w.operator(e, powerName, e.Lhs, e.Rhs)
	}
	return e
}

// constructor rewrites {…}. The compiler stores items in batches, and is right only within the
// first one and before a last item with several values. So later items get their keys, and the
// function list stores those values.
func (w *rewriter) constructor(e *ast.TableExpr) ast.Expr {
	var rest ast.Expr
	if last := len(e.Fields) - 1; last >= 0 && e.Fields[last].Key == nil && isMultiple(e.Fields[last].Value) {
		rest = e.Fields[last].Value
		e.Fields = e.Fields[:last]
	}
	items := 0
	for _, f := range e.Fields {
		if f.Key != nil {
			f.Key = w.expr(f.Key)
		} else {
			items++
			if items >= lua.FieldsPerFlush {
				f.Key = w.constant(numberAt(f.Value, lua.LNumber(items)))
			}
		}
		f.Value = w.expr(f.Value)
		setSingle(f.Value, true)
	}
	if rest == nil && items < 2 {
		return e
	}
	call := w.operator(e, listName, e, w.constant(numberAt(e, lua.LNumber(items))))
	if rest != nil {
		call.Args = append(call.Args, w.expr(rest))
	}
	return call
}
