// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math/bits"
	"slices"
)

// Limits on function calls.
const (
	maxCalls     = 20_000  // nested calls, as in Redis
	maxProtected = 200     // nested protected calls, as in Redis
	maxStack     = 1 << 19 // values on the Lua stack

	// maxNesting limits the total depth of the blocks and expressions that enclose all calls in
	// progress. Each level takes up to 500 bytes of Go's stack. That stack overflows at 1 GB, or
	// 250 MB on a 32-bit system, which would crash the process.
	maxNesting = 250_000 * (bits.UintSize / 32)
)

// A prototype is a compiled Lua function. It is immutable, and shared by all runs of the script.
type prototype struct {
	body       statement
	parameters int
	slots      int // the number of stack slots for locals; the parameters come first
	variadic   bool
	// needsArg means that the function reads its extra arguments from the table arg, an implicit
	// local after the parameters.
	needsArg bool
	upvalues []location
}

// A location says where a function finds a variable: in a stack slot or in an upvalue.
type location struct {
	// If local is set, index is a stack slot relative to the function's base. Otherwise it is an
	// upvalue index.
	local bool
	index int
	use   *variableUse // set only in prototype.upvalues
}

// An activation holds what the running function needs to find its variables.
type activation struct {
	// base is the stack slot of the function's first local.
	base    int
	varargs int // the number of extra arguments, which are stored just below base
	closure *function
}

// A frame records a call in progress, for the positions in error messages.
type frame struct {
	caller    *site // the call site; nil if the caller is not Lua code
	tailCalls int
}

// An upvalue is a local variable that a closure has captured. The variable stays on the stack while
// its block runs, and the upvalue is then called open. When the block ends, the value moves into
// the upvalue's closed field.
type upvalue struct {
	slot    int // the variable's stack slot, or -1 once it has moved to closed
	closed  value
	journal *journal // nil unless this is one of a library's variables
}

// upvalueRef returns a pointer to an upvalue of the running function. The pointer is valid only
// until the stack grows.
func (l *state) upvalueRef(index int) *value {
	u := l.closure.upvalues[index]
	if u.slot < 0 {
		return &u.closed
	}
	return &l.stack[u.slot]
}

func (l *state) newClosure(p *prototype) value {
	f := l.functions.get()
	f.object, f.proto = object{kind: functionKind, function: f}, p
	f.upvalues = slices.Grow(f.upvalues, len(p.upvalues))
	for _, from := range p.upvalues {
		if from.local {
			f.upvalues = append(f.upvalues, l.capture(l.base+from.index))
		} else {
			f.upvalues = append(f.upvalues, l.closure.upvalues[from.index])
		}
	}
	return f.value()
}

// capture returns the open upvalue for a stack slot, creating it if necessary, so that all closures
// share one variable.
func (l *state) capture(slot int) *upvalue {
	if slot >= len(l.open) {
		l.open = slices.Grow(l.open, slot+1-len(l.open))[:slot+1]
	}
	if l.open[slot] == nil {
		l.open[slot] = l.captured.get()
		l.open[slot].slot = slot
	}
	return l.open[slot]
}

// closeUpvalues moves the captured variables in l.stack[from:] off the stack, into their upvalues.
func (l *state) closeUpvalues(from int) {
	for slot := from; slot < len(l.open); slot++ {
		if u := l.open[slot]; u != nil {
			u.slot, u.closed = -1, l.stack[slot]
			l.open[slot] = nil
		}
	}
	l.open = l.open[:min(from, len(l.open))]
}

// call calls callee with l.stack[from:l.top] as its arguments, and replaces those values with the
// results. at is the call site, and may be nil.
func (l *state) call(at *site, callee value, from int) {
	f := callee.function()
	if f == nil {
		f = l.callHandler(at, callee, from)
	}
	// Lua calls recurse on Go's stack, so check the depth and the memory before going deeper.
	outer, nesting := l.activation, l.nesting
	if at != nil {
		l.nesting += at.level
	}
	if len(l.frames) == maxCalls || l.nesting > maxNesting {
		l.failAt(at, "stack overflow")
	}
	if depth := l.nesting + len(l.frames); depth > l.meter.deepest {
		l.checkStackGrowth(depth)
	}
	l.frames = append(l.frames, frame{caller: at})
	if f.native != nil {
		l.step()
		l.base = from
		results := f.native(l)
		l.moveDown(from, l.top-results)
	} else {
		l.execute(f, from)
	}
	l.frames = l.frames[:len(l.frames)-1]
	l.activation, l.nesting = outer, nesting
}

// callHandler returns the __call metamethod of a value that is not a function, and inserts the
// value as the first argument. It raises an error if there is no such metamethod.
func (l *state) callHandler(at *site, callee value, from int) *function {
	f := l.metamethod(callee, "__call").function()
	if f == nil {
		l.failOperand(at, 0, "call", callee)
	}
	l.push(value{})
	copy(l.stack[from+1:l.top], l.stack[from:])
	l.stack[from] = callee
	return f
}

// execute runs a Lua function whose arguments start at l.stack[from]. It runs tail calls in a loop,
// so that they do not grow the stack.
func (l *state) execute(f *function, from int) {
	for {
		l.step()
		p := f.proto
		l.activation = activation{base: from, closure: f}
		if p.variadic {
			l.separateVarargs(p)
		} else {
			l.setTop(from + p.parameters)
		}
		// Reserve the slots for the locals. The body pushes its results above these slots.
		results := l.base + p.slots
		if results > len(l.stack) {
			l.growStack(results)
		}
		l.top = results
		ending := p.body(l)
		l.moveDown(from, results)
		if ending != tailCalls {
			return
		}
		// For a tail call, the body has left the arguments on the stack, with the next function on
		// top.
		f = l.popFirst(l.top - 1).function()
		l.frames[len(l.frames)-1].tailCalls++
	}
}

// separateVarargs sets up the stack for a variadic function. It moves base above all arguments, so
// that the extra arguments lie just below base, and copies the named parameters to the first
// locals.
func (l *state) separateVarargs(p *prototype) {
	from, extra := l.base, l.base+p.parameters
	l.setTop(max(l.top, extra))
	l.base, l.varargs = l.top, l.top-extra
	for i := range p.parameters {
		l.push(l.stack[from+i])
	}
	var arg value
	if p.needsArg {
		t := l.newTable(l.varargs, 1)
		t.setItems(0, l.stack[extra:l.base])
		t.setField("n", number(l.varargs))
		arg = t.value()
	}
	l.push(arg)
}

// apply calls a value and returns its first result.
func (l *state) apply(at *site, callee value, args ...value) value {
	from := l.top
	for _, v := range args {
		l.push(v)
	}
	l.call(at, callee, from)
	return l.popFirst(from)
}
