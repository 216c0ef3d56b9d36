// SPDX-License-Identifier: Apache-2.0

package script

import (
	"slices"
	"strings"
	"sync"

	"lateral/internal/base/borrow"
)

// A state is the memory in which scripts run, one at a time.
type state struct {
	run *Run
	environment
	meter meter

	// The running function has its locals from base on, and intermediate values after them, up to top.
	stack []value
	top   int
	activation
	frames    []frame
	nesting   int        // the sum of the levels of the calls in progress
	protected int        // protected calls in progress
	open      []*upvalue // by slot of the stack: the variables that closures have captured, or nil

	tables    recycler[table]
	functions recycler[function]
	captured  recycler[upvalue]
	texts     strings.Builder // see newString
	scratch   []byte          // for one operation that calls no function
	command   [][]byte        // the arguments of redis.call
}

// What a state keeps for the next run.
const (
	keptObjects = 128 // tables, functions and upvalues, each
	keptSlots   = 32  // of each part of a table, and of a function's upvalues
	keptStack   = 1024
	keptScratch = 16 << 10
)

var states = sync.Pool{New: func() any { return newState() }}

func newState() *state { return &state{environment: newEnvironment()} }

// release ends a run. The state is reused unless it has grown, or its libraries were changed.
func (l *state) release() {
	if l.meter.heavy || len(l.stack) > keptStack || cap(l.frames) > keptStack || l.environment.changed() {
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
	states.Put(l)
}

// emptied returns a slice for reuse, or nil if its capacity is above a limit.
func emptied[T any](s []T, limit int) []T {
	if cap(s) > limit {
		return nil
	}
	clear(s)
	return s[:0]
}

// A recycler gives a run the objects of earlier runs. That is safe since no value outlasts its run.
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

// stop leaves the objects to the garbage collector, since one that the script has dropped may refer to much.
func (r *recycler[T]) stop() { *r = recycler[T]{stopped: true} }

func (l *state) newTable(items, entries int) *table { return l.tables.get().init(items, entries) }

// Short strings share blocks, which are never overwritten.
const (
	textBlock = 4 << 10
	shortText = 256
)

// newString copies bytes. A heavy run shares no blocks, since each string that it keeps could retain one.
func (l *state) newString(b []byte) value {
	if len(b) > shortText || l.meter.heavy {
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

// substringValue returns a part of a string. A heavy run copies a short one, which would retain the whole.
func (l *state) substringValue(s string) value {
	if l.meter.heavy && len(s) <= shortText {
		return str(strings.Clone(s))
	}
	return str(s)
}

// scratchString returns what has been appended to l.scratch.
func (l *state) scratchString(b []byte) value {
	if cap(b) > keptScratch {
		return str(borrow.String(b)) // it has outgrown l.scratch, so nothing else refers to it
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

// growStack lengthens the stack in small steps, since release clears all of it.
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

// setTop drops values, or adds nils.
func (l *state) setTop(top int) {
	for l.top < top {
		l.push(value{})
	}
	l.top = top
}

// moveDown moves the values from a slot on to a lower one, and drops those between.
func (l *state) moveDown(to, from int) {
	for ; from < l.top; from++ { // there are too few for copy to be faster
		l.stack[to] = l.stack[from]
		to++
	}
	l.top = to
}

// popFirst drops the values from a slot on, and returns the first of them, or nil.
func (l *state) popFirst(from int) value {
	if l.top == from {
		return value{}
	}
	l.top = from
	return l.stack[from]
}
