// SPDX-License-Identifier: Apache-2.0

package script

import (
	"context"
	"errors"
	"runtime/metrics"
	"sync/atomic"
	"time"

	lua "github.com/yuin/gopher-lua"
)

// A failure is an error with the text that Redis and its libraries use.
type failure string

func (f failure) Error() string { return string(f) }

// Reasons why a script was ended.
var (
	ErrTime   = errors.New("it ran for too long")
	ErrMemory = errors.New("not enough memory")

	errTooLarge = errors.New("resulting string too large")
	errResult   = errors.New("the script returned too much, or a table within itself")
)

const (
	stepsBetween = 16      // instructions, or comparisons of a pattern, between two readings of the clock
	madeBetween  = 4 << 20 // bytes of strings
	lightBytes   = 1 << 20 // see wasLight
	slowAfter    = 10 * time.Millisecond
	heapEvery    = 5 * time.Millisecond
)

// maxMemory is by how much the heap may grow beyond the size at which the next collection
// starts. What a script allocates between two checks, and what has not been collected yet,
// adds to it. Under a soft limit of the runtime, memoryShare of that is the most.
var maxMemory uint64 = 128 << 20

const memoryShare = 16

// A meter ends a run that takes too much time or memory. It is the context of the Lua state,
// which calls Done before each instruction, in the goroutine of the script, so no other
// goroutine is needed. Library functions that may take long within one instruction call step
// and made themselves.
type meter struct {
	context.Context
	run  *Run
	done chan struct{} // nil until the run is ended, then closed
	why  error         // after done

	wanted atomic.Pointer[error] // why Cancel was called
	begun  time.Time
	most   time.Duration                       // 0: no limit
	poll   func(took time.Duration) (held int) // see Host
	held   uint64                              // its last result
	steps  int
	bytes  int // made since the last check
	total  int // bytes of arguments, replies and strings made

	allowance uint64 // maxMemory, or less; set by start
	heapMost  uint64
	heapDue   time.Duration // the time into the run after which the heap is measured again
}

func (m *meter) count(args [][]byte) {
	for _, b := range args {
		m.total += slotSize + len(b)
	}
}

// wasLight reports whether a run that has ended has used little memory, by what it has made and
// by the time that it had to make tables.
func (m *meter) wasLight() bool { return m.total < lightBytes && time.Since(m.begun) < slowAfter }

func (m *meter) start(most time.Duration, poll func(time.Duration) int) {
	m.begun, m.most, m.poll = time.Now(), most, poll
	m.heapDue = heapEvery
	m.heap() // the heap is measured from here on
}

// Done is called before each instruction.
func (m *meter) Done() <-chan struct{} {
	if m.steps++; m.steps >= stepsBetween {
		m.look()
	}
	return m.done
}

func (m *meter) Err() error { return m.why }

func (m *meter) end(why error) {
	if m.why == nil {
		m.why = why
		m.done = make(chan struct{})
		close(m.done)
	}
}

// look checks the limits and ends the run if one is exceeded.
func (m *meter) look() {
	m.steps, m.bytes = 0, 0
	if m.why != nil || m.begun.IsZero() {
		return
	}
	if why := m.wanted.Load(); why != nil {
		m.end(*why)
		return
	}
	took := time.Since(m.begun) // reads one clock, where time.Now reads two
	if m.most > 0 && took > m.most {
		m.end(ErrTime)
		return
	}
	if took < m.heapDue {
		return
	}
	m.heapDue = took + heapEvery
	if took >= slowAfter {
		m.held = uint64(m.poll(took))
	}
	m.heap()
}

// heap ends the run when the heap has grown beyond what a collection would leave. Other
// goroutines use the heap too, so the limit is generous.
func (m *meter) heap() {
	const objects, goal = "/memory/classes/heap/objects:bytes", "/gc/heap/goal:bytes"
	const stacks = "/memory/classes/heap/stacks:bytes" // metamethods and callbacks recurse in Go
	heap := []metrics.Sample{{Name: objects}, {Name: goal}, {Name: stacks}, {Name: "/gc/gomemlimit:bytes"}}
	metrics.Read(heap)
	used, stack := heap[0].Value.Uint64(), heap[2].Value.Uint64()
	if m.heapMost == 0 {
		m.allowance = min(maxMemory, heap[3].Value.Uint64()/memoryShare)
		m.heapMost = max(used, heap[1].Value.Uint64()) + stack + m.allowance
	}
	const heldFactor = 4 // the host's figure is an estimate, and garbage grows with the heap
	if used+stack > m.heapMost+heldFactor*m.held {
		m.end(ErrMemory)
	}
}

// step is called by functions for each part of their work.
func step(l *lua.LState) {
	if m, ok := l.Context().(*meter); ok {
		if m.steps++; m.steps >= stepsBetween {
			if m.look(); m.why != nil {
				l.RaiseError("%v", m.why)
			}
		}
	}
}

// raiseError raises an error, and records it if it is that of a limit.
func raiseError(l *lua.LState, err error) {
	if m, ok := l.Context().(*meter); ok && err == errTooLarge {
		m.run.refusal = err
	}
	l.RaiseError("%v", err)
}

// made is called by functions that have made a string or array, or are about to, of n bytes.
func made(l *lua.LState, n int) {
	if n > MaxString || n < 0 {
		raiseError(l, errTooLarge)
	}
	if m, ok := l.Context().(*meter); ok {
		if m.allowance < maxMemory && m.allowance > 0 && uint64(n) > m.allowance {
			m.end(ErrMemory)
			l.RaiseError("%v", m.why)
		}
		m.total += n
		m.bytes += n
		if m.bytes >= madeBetween {
			m.heapDue = 0
			if m.look(); m.why != nil {
				l.RaiseError("%v", m.why)
			}
		}
	}
}

// clock is os.clock: the seconds since the run began.
func clock(l *lua.LState) int {
	l.Push(lua.LNumber(time.Since(l.Context().(*meter).begun).Seconds()))
	return 1
}
