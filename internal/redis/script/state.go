// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/borrow"
)

// A state holds the interpreter's memory. It runs one script at a time, and is pooled between runs.
type state struct {
	run *Run
	environment
	meter meter
	// instance is set once the top level of a Library has run in this state.
	instance *libraryInstance
	// keepsObjects is true if the run may store its objects in a library's variables.
	keepsObjects bool

	// The running function's locals start at stack[base]. Intermediate values follow the locals, up
	// to top.
	stack []value
	top   int
	activation
	frames []frame
	// the total depth of the blocks and expressions around all calls in progress; see maxNesting
	nesting   int
	protected int // protected calls in progress
	// open holds the open upvalues by stack slot, with nil for a slot that is not captured.
	open []*upvalue

	tables    recycler[table]
	functions recycler[function]
	captured  recycler[upvalue]
	texts     strings.Builder // the current block for short strings; see newString
	scratch   []byte          // a buffer for a single operation, which must not call any Lua function
	command   [][]byte        // a reusable slice for the arguments of redis.call
}

// Limits on what a pooled state keeps for the next run.
const (
	keptObjects = 128 // per kind: tables, functions and upvalues
	keptSlots   = 32  // the capacity of each part of a table, and of a function's upvalue list
	keptStack   = 1024
	keptScratch = 16 << 10
)

var states = sync.Pool{New: func() any { return newState() }}

func newState() *state { return &state{environment: newEnvironment()} }

// release returns the state to its pool after a run, unless the run has modified the globals or
// libraries.
func (l *state) release() {
	if l.environment.changed() {
		return
	}
	pool := &states
	if library := l.run.s.library; library != nil {
		pool = &library.states
	}
	// After a run that used much time or memory, or whose objects live on, keep only what would be
	// expensive to build again.
	if l.meter.heavy || l.keepsObjects || len(l.stack) > keptStack || cap(l.frames) > keptStack {
		if l.instance != nil {
			pool.Put(&state{environment: l.environment, instance: l.instance})
		}
		return
	}
	for _, t := range l.tables.reclaim() {
		array, entries := emptied(t.array.head, keptSlots), emptied(t.entries.head, keptSlots)
		*t = table{array: paged[value]{head: array}, entries: paged[entry]{head: entries}, index: emptied(t.index, 2*keptSlots)}
	}
	for _, f := range l.functions.reclaim() {
		f.proto, f.upvalues = nil, emptied(f.upvalues, keptSlots)
	}
	for _, u := range l.captured.reclaim() {
		*u = upvalue{}
	}
	l.stack, l.top = emptied(l.stack, 2*keptStack), 0
	l.run, l.meter = nil, meter{}
	pool.Put(l)
}

// emptied clears s and returns it with length 0 for reuse. It returns nil if the capacity of s
// exceeds limit.
func emptied[T any](s []T, limit int) []T {
	if cap(s) > limit {
		return nil
	}
	clear(s)
	return s[:0]
}

// A recycler lets a run reuse the objects of earlier runs. That is safe because no Lua value
// outlives its run, except in a libraryInstance, whose objects are not recycled.
type recycler[T any] struct {
	objects []*T
	used    int
	stopped bool
}

func (r *recycler[T]) get() *T {
	if r.used == len(r.objects) {
		if r.stopped || r.used == keptObjects {
			return new(T)
		}
		r.objects = append(r.objects, new(T))
	}
	r.used++
	return r.objects[r.used-1]
}

// reclaim returns the objects that were in use. The caller resets them.
func (r *recycler[T]) reclaim() []*T {
	used := r.objects[:r.used]
	r.used = 0
	return used
}

// stop ends recycling, and leaves all objects to the garbage collector. Otherwise the recycler
// would keep alive a table that the script has dropped, and everything that the table refers to.
func (r *recycler[T]) stop() { *r = recycler[T]{stopped: true} }

func (l *state) stopRecycling() {
	l.tables.stop()
	l.functions.stop()
	l.captured.stop()
}

func (l *state) newTable(items, entries int) *table { return l.tables.get().init(items, entries) }

// Strings of up to shortText bytes are allocated from shared blocks of textBlock bytes, which are
// never overwritten.
const (
	textBlock = 4 << 10
	shortText = 256
)

// newString returns a Lua string with a copy of b. Short strings are packed into shared blocks to
// save allocations. A run whose memory is being measured (meter.heavy), or whose strings may
// outlive it, does not use the blocks, because each string that it keeps could keep a whole block
// alive.
func (l *state) newString(b []byte) value {
	if len(b) > shortText || l.meter.heavy || l.keepsObjects {
		return str(string(b))
	}
	if l.texts.Cap()-l.texts.Len() < len(b) {
		l.texts.Reset()
		l.texts.Grow(textBlock)
	}
	from := l.texts.Len()
	l.texts.Write(b)
	return str(l.texts.String()[from:])
}

// substringValue returns a Lua string for s, which is part of a larger string. A run whose memory
// is being measured (meter.heavy) copies a short s, so that s does not keep the larger string
// alive.
func (l *state) substringValue(s string) value {
	if l.meter.heavy && len(s) <= shortText {
		return str(strings.Clone(s))
	}
	return str(s)
}

// scratchString returns a Lua string for b, which was built by appending to l.scratch.
func (l *state) scratchString(b []byte) value {
	if cap(b) > keptScratch {
		// b has outgrown l.scratch, so nothing else refers to it and no copy is needed.
		return str(borrow.String(b))
	}
	l.scratch = b[:0]
	return l.newString(b)
}

func (l *state) push(v value) {
	if l.top == len(l.stack) {
		l.growStack(l.top + 1)
	}
	l.stack[l.top] = v
	l.top++
}

// growStack extends the stack to at least size slots. It extends the length in small steps, because
// release has to clear that whole length.
func (l *state) growStack(size int) {
	if size > maxStack {
		l.fail("stack overflow")
	}
	size += 8
	if size > cap(l.stack) {
		l.checkAlloc(slotSize * (size + size/4))
	}
	l.stack = slices.Grow(l.stack, size-len(l.stack))[:size]
}

// setTop sets the top of the stack, by dropping values or pushing nils.
func (l *state) setTop(top int) {
	for l.top < top {
		l.push(value{})
	}
	l.top = top
}

// moveDown moves the values in l.stack[from:l.top] down, so that they start at l.stack[to]. The
// values that were in between are dropped.
func (l *state) moveDown(to, from int) {
	for ; from < l.top; from++ { // there are usually too few values for copy to be faster
		l.stack[to] = l.stack[from]
		to++
	}
	l.top = to
}

// popFirst pops the values in l.stack[from:l.top], and returns the first of them, or nil if there
// are none.
func (l *state) popFirst(from int) value {
	if l.top == from {
		return value{}
	}
	l.top = from
	return l.stack[from]
}
