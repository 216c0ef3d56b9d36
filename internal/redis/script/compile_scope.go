// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strings"

	"github.com/yuin/gopher-lua/ast"
)

// A compiler turns a syntax tree into Go closures in one pass. This file resolves variable names;
// compile_stmt.go and compile_expr.go build the closures.
type compiler struct {
	// maskedGoto replaces the word "goto" in the source; see mask.
	maskedGoto string

	// The compiler's current position: the enclosing function, the locals in scope by name, and the
	// nesting depth.
	function *functionScope
	visible  map[string]*local
	level    int
	// inspected is the expression that is compiled next, if only its fields or its length are read.
	inspected ast.Expr

	// Totals so far.
	functions int
	bytes     int // estimated memory of the result
}

// A functionScope holds the state of a function that is being compiled.
type functionScope struct {
	outer       *functionScope
	proto       *prototype
	level       int      // the compiler's nesting depth at the start of the function
	locals      []*local // the locals currently in scope, indexed by slot
	upvalues    map[*local]int
	loops       int // the number of loops around the current statement
	usesVarargs bool
}

type local struct {
	name     string
	owner    *functionScope
	slot     int
	shadowed *local
	used     bool
	use      *variableUse // nil unless a closure captures the variable
}

func newCompiler(sum string) *compiler {
	return &compiler{maskedGoto: "goto" + sum[:20], visible: map[string]*local{}}
}

// mask hides the word "goto" from the parser, which treats it as a keyword as in Lua 5.2. The
// replacement contains the script's own hash, so it cannot already occur in the script.
func (c *compiler) mask(code string) string { return strings.ReplaceAll(code, "goto", c.maskedGoto) }

func (c *compiler) unmask(s string) string { return strings.ReplaceAll(s, c.maskedGoto, "goto") }

// nextSlot returns the slot that the next declared local will get.
func (c *compiler) nextSlot() int { return len(c.function.locals) }

func (c *compiler) declare(line int, names ...string) {
	f := c.function
	if len(f.locals)+len(names) > maxLocals {
		failCompile(line, "too many local variables")
	}
	for _, name := range names {
		v := &local{name: name, owner: f, slot: len(f.locals), shadowed: c.visible[name]}
		c.visible[name] = v
		f.locals = append(f.locals, v)
	}
	f.proto.slots = max(f.proto.slots, len(f.locals))
}

// endScope takes the locals in slot first and above out of scope. If a closure captures any of
// these locals, endScope wraps body to close the upvalues, so that each execution of body gets
// fresh variables.
func (c *compiler) endScope(first int, body statement) statement {
	f, captured := c.function, false
	for _, v := range slices.Backward(f.locals[first:]) {
		c.visible[v.name] = v.shadowed
		captured = captured || v.use != nil
	}
	f.locals = f.locals[:first]
	if !captured {
		return body
	}
	return func(l *state) flow {
		ending := body(l)
		l.closeUpvalues(l.base + first)
		return ending
	}
}

// locate returns where function f finds the variable v. If v belongs to an outer function, it
// becomes an upvalue of f and of every function in between.
func (c *compiler) locate(line int, f *functionScope, v *local) location {
	v.used = true
	if v.owner == f {
		return location{local: true, index: v.slot}
	}
	index, known := f.upvalues[v]
	if !known {
		index = len(f.upvalues)
		if index == maxUpvalues {
			failCompile(line, "function has more than %d upvalues", maxUpvalues)
		}
		if v.use == nil {
			v.use = new(variableUse)
		}
		f.upvalues[v] = index
		source := c.locate(line, f.outer, v)
		source.use = v.use
		f.proto.upvalues = append(f.proto.upvalues, source)
		c.bytes += upvalueBytes
	}
	return location{index: index}
}

// slotOf returns the slot of e if e is a local of the current function, and -1 otherwise.
func (c *compiler) slotOf(e ast.Expr) int {
	if name, ok := e.(*ast.IdentExpr); ok {
		if v := c.visible[name.Value]; v != nil && v.owner == c.function {
			return v.slot
		}
	}
	return -1
}

// prototype compiles a function, or the script's main chunk.
func (c *compiler) prototype(line int, parameters *ast.ParList, body []ast.Stmt) *prototype {
	p := &prototype{parameters: len(parameters.Names), variadic: parameters.HasVargs}
	f := &functionScope{outer: c.function, proto: p, level: c.level, upvalues: map[*local]int{}}
	c.function = f
	c.declare(line, parameters.Names...)
	// In Lua 5.1, a variadic function has an implicit local arg. It holds the extra arguments only
	// if the function does not use "...".
	hasArg := p.variadic && f.outer != nil
	if hasArg {
		c.declare(line, "arg")
	}
	statements := c.statements(body)
	p.needsArg = hasArg && f.locals[p.parameters].used && !f.usesVarargs
	p.body = c.endScope(0, statements)
	c.function = f.outer
	return p
}

func (c *compiler) site(node ast.PositionHolder, operands ...ast.Expr) *site {
	at := &site{line: node.Line(), level: c.level - c.function.level, operands: make([]label, len(operands))}
	for i, e := range operands {
		at.operands[i] = c.label(e)
	}
	return at
}

func (c *compiler) label(e ast.Expr) label {
	switch e := e.(type) {
	case *ast.IdentExpr:
		switch v := c.visible[e.Value]; {
		case v == nil:
			return label{"global", c.unmask(e.Value)}
		case v.owner == c.function:
			return label{"local", c.unmask(e.Value)}
		}
		return label{"upvalue", c.unmask(e.Value)}
	case *ast.AttrGetExpr:
		if key, ok := e.Key.(*ast.StringExpr); ok {
			return label{"field", c.unmask(key.Value)}
		}
		return label{"field", "?"}
	}
	return label{}
}
