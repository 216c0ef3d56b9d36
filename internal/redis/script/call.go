// SPDX-License-Identifier: Apache-2.0

package script

import (
	"math/bits"
	"slices"
)

// Limits of calls.
const (
	maxCalls     = 20_000  // nested calls, as in Redis
	maxProtected = 200     // nested protected calls, as in Redis
	maxStack     = 1 << 19 // values

	// maxNesting limits the levels of syntax around all calls in progress. Each takes up to 500 bytes of Go's
	// stack, whose overflow at 1 GB, or 250 MB on a 32-bit system, would end the process.
	maxNesting = 250_000 * (bits.UintSize / 32)
)

// A prototype is a compiled function. Runs share it, and do not change it.
type prototype struct {
	body       statement
	parameters int
	slots      int // for its locals, of which the parameters are the first
	variadic   bool
	needsArg   bool // it reads its extra arguments from the table arg, the local after the parameters
	upvalues   []location
}

// A location is where a function has a variable.
type location struct {
	local bool // index is a slot, and otherwise that of an upvalue
	index int
}

// An activation is what the code of the running function addresses.
type activation struct {
	base    int
	varargs int // how many values before base are its extra arguments
	closure *function
}

// A frame is a call in progress, as far as errors report it.
type frame struct {
	caller    *site // nil for a library function
	tailCalls int
}

// An upvalue is a local that a closure has captured. It stays on the stack until its block ends.
type upvalue struct {
	slot   int // -1 after that
	closed value
}

// upvalueRef returns an upvalue of the running function. The pointer is valid until the stack grows.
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

// closeUpvalues moves the captured variables from a slot on off the stack.
func (l *state) closeUpvalues(from int) {
	for slot := from; slot < len(l.open); slot++ {
		if u := l.open[slot]; u != nil {
			u.slot, u.closed = -1, l.stack[slot]
			l.open[slot] = nil
		}
	}
	l.open = l.open[:min(from, len(l.open))]
}

// call calls a value with the arguments from a slot on, and replaces them by the results.
func (l *state) call(at *site, callee value, from int) {
	f := callee.function()
	if f == nil {
		f = l.callHandler(at, callee, from)
	}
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

// callHandler returns the metamethod __call of a value, which it makes the first argument.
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

// execute runs a Lua function, and those that replace it by tail calls.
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
		f = l.popFirst(l.top - 1).function()
		l.frames[len(l.frames)-1].tailCalls++
	}
}

// separateVarargs begins the locals after the arguments, with a copy of the named ones.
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
