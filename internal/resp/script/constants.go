// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math"
	"strconv"
	"strings"

	lua "github.com/yuin/gopher-lua"
	"github.com/yuin/gopher-lua/ast"
)

// gopher-lua's compiler searches a function's constants linearly for each new one, which takes
// seconds for a table of 20,000. So it gets only the first directConstants of a function. The
// others are deferred: each is compiled as a read of the global deferredName on a negative line,
// which is its index in rewriter.deferred, and loadDeferred corrects those instructions.

// directConstants is how many constants an instruction can have as operands. Later ones need an
// instruction that loads them in any case.
const directConstants = 256

const deferredName = "\x00deferred"

type deferredConstant struct {
	value lua.LValue
	line  int
}

// The layout of an instruction: 6 bits of operation, 8 of register, 18 of constant index.
const (
	operationShift = 26
	registerMask   = 0xff << 18
	maxConstants   = 1 << 18
)

// literal returns the value of a number or string, or nil for any other expression.
func literal(e ast.Expr) lua.LValue {
	switch e := e.(type) {
	case *ast.StringExpr:
		return lua.LString(e.Value)
	case *ast.NumberExpr:
		n, ok := numberOf(e.Value)
		if !ok {
			refuse(e.Line(), "malformed number near '%s'", e.Value)
		}
		return n
	}
	return nil
}

// numberAt makes a literal in a notation that gopher-lua cannot take for octal or for an integer.
func numberAt(place ast.PositionHolder, n lua.LNumber) ast.Expr {
	return at(place, &ast.NumberExpr{Value: strconv.FormatFloat(float64(n), 'e', -1, 64)})
}

// constant defers a literal if the function has no room for it, and returns other expressions
// as they are.
func (w *rewriter) constant(e ast.Expr) ast.Expr {
	v := literal(e)
	if v == nil {
		return e
	}
	n, isNumber := v.(lua.LNumber)
	_, known := w.function.constants[v]
	if math.IsNaN(float64(n)) || (!known && len(w.function.constants) >= directConstants) {
		w.spend(e, w.locals)
		return w.deferConstant(e, v)
	}
	w.lookUp(e, v)
	if isNumber {
		return numberAt(e, n)
	}
	return e
}

// lookUp accounts for the compiler's search for a constant, which adds it if it is new.
func (w *rewriter) lookUp(place ast.PositionHolder, v lua.LValue) {
	index, known := w.function.constants[v]
	if !known {
		index = len(w.function.constants)
		w.function.constants[v] = index
	}
	w.spend(place, 2*index)
}

func (w *rewriter) deferConstant(place ast.PositionHolder, v lua.LValue) ast.Expr {
	w.function.defers = true
	w.deferred = append(w.deferred, deferredConstant{v, place.Line()})
	e := &ast.IdentExpr{Value: deferredName}
	e.SetLine(-len(w.deferred))
	return e
}

// loadDeferred turns the reads of deferredName into loads of their constants, and restores the
// lines.
func (w *rewriter) loadDeferred(p *lua.FunctionProto) {
	for pc, line := range p.DbgSourcePositions {
		if line >= 0 {
			continue
		}
		c := w.deferred[-line-1]
		p.DbgSourcePositions[pc] = c.line
		if int(p.Code[pc]>>operationShift) != lua.OP_GETGLOBAL {
			continue // an instruction that uses the value
		}
		if len(p.Constants) == maxConstants {
			refuse(c.line, "function has more than %d constants", maxConstants)
		}
		p.Code[pc] = uint32(lua.OP_LOADK)<<operationShift | p.Code[pc]&registerMask | uint32(len(p.Constants))
		p.Constants = append(p.Constants, c.value)
	}
}

// mask hides the word goto from gopher-lua, which has that keyword of Lua 5.2. The replacement
// contains the script's own hash, so the script cannot contain it.
func (w *rewriter) mask(code string) string { return strings.ReplaceAll(code, "goto", w.maskedGoto) }

func (w *rewriter) unmask(s string) string { return strings.ReplaceAll(s, w.maskedGoto, "goto") }
