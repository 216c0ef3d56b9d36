// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
	"time"

	"lateral/internal/redis/wire"
)

// A failure is an error whose text is worded as in Redis or its Lua libraries.
type failure string

func (f failure) Error() string { return string(f) }

// Reasons for aborting a script.
var (
	ErrTime   = errors.New("it ran for too long")
	ErrMemory = error(wire.LimitError("OOM there is not enough memory for the script: " + wire.Remedy))

	errTooLarge = errors.New("resulting string too large")
	errResult   = errors.New("the script's result is too large, or has a table that contains itself")
)

const (
	stepsBetween = 16 // units of work between two readings of the clock
	// longText is the string length in bytes from which comparing or hashing a string counts as a
	// unit of work; see step.
	longText       = 256
	heapCheckBytes = 4 << 20 // bytes allocated between two measurements of the heap
	// A run's heap use is measured only once it has allocated lightBytes, or has run for lightTime.
	// Such a run is called heavy.
	lightBytes = 256 << 10
	lightTime  = time.Millisecond
	// After slowAfter, the run starts to call Host.Poll. heapEvery is the interval between
	// measurements of the heap.
	slowAfter = 10 * time.Millisecond
	heapEvery = 5 * time.Millisecond
)

// A meter aborts a run that takes too much time or memory. Calls, loop iterations, and all
// operations whose cost is not bounded by the source size count steps. The limits are checked every
// few steps, in the script's own goroutine.
type meter struct {
	abortErr error // why the run was aborted; nil if it was not

	begun     time.Time
	timeLimit time.Duration // the time limit; 0 means no limit
	// the bytes that the host holds for the script, as Host.Poll last reported
	held  uint64
	steps int // steps since the clock was last read
	bytes int // bytes allocated since the heap was last measured

	// heavy is set once the run has used enough time or memory for the heap to be measured. A
	// measurement takes longer than most scripts do, so light runs skip it.
	heavy bool
	// heapLimit is the heap size up to which the run needs no further checks; see becomeHeavy.
	heapLimit uint64
	deepest   int           // the call depth above which checkStackGrowth is called again
	heapDue   time.Duration // the elapsed run time at which the heap is next measured
}

func (m *meter) start(most time.Duration) {
	m.begun, m.timeLimit, m.heapDue = time.Now(), most, lightTime
}

// abort stops the run with an error that the script cannot catch.
func (l *state) abort(why error) {
	l.meter.abortErr = why
	l.throw(value{})
}

// step counts one unit of work, and checks the limits every stepsBetween steps.
func (l *state) step() {
	l.meter.steps++
	if l.meter.steps >= stepsBetween {
		l.checkLimits()
	}
}

func (l *state) stepIfLong(v value) {
	if len(v.s) >= longText {
		l.step()
	}
}

func (l *state) checkCancelled() {
	if why := l.run.cancelled.Load(); why != nil {
		l.abort(*why)
	}
}

// checkLimits aborts the run if it has been cancelled, or has exceeded its time or memory limit.
func (l *state) checkLimits() {
	m := &l.meter
	m.steps = 0
	took := l.checkTime()
	if took < m.heapDue {
		return
	}
	m.heapDue, m.bytes = took+heapEvery, 0
	l.poll(took)
	l.checkHeap(0)
}

// checkTime aborts the run if it has been cancelled or has exceeded its time limit. It returns the
// elapsed time.
func (l *state) checkTime() (took time.Duration) {
	l.checkCancelled()
	took = time.Since(l.meter.begun) // time.Since reads one clock, whereas time.Now reads two
	if l.meter.timeLimit > 0 && took > l.meter.timeLimit {
		l.abort(ErrTime)
	}
	return took
}

func (l *state) poll(took time.Duration) {
	if took >= slowAfter {
		l.meter.held = uint64(l.run.host.Poll(took))
	}
}

// account counts one unit of work that allocates n bytes. After enough bytes, it forces a
// measurement of the heap.
func (l *state) account(n int) {
	m := &l.meter
	m.bytes += n
	if m.bytes >= heapCheckBytes || (!m.heavy && m.bytes >= lightBytes) {
		m.heapDue, m.steps = 0, stepsBetween
	}
	l.step()
}

// accountString records that a library function has built, or is about to build, a string of n
// bytes. It raises an error if n exceeds MaxString, and checks the memory limit.
func (l *state) accountString(n int) {
	if n > MaxString || n < 0 {
		l.failTooLarge(l.caller(1))
	}
	l.account(n)
	l.checkAlloc(n)
}

func (l *state) failTooLarge(at *site) {
	l.run.refusal = errTooLarge
	l.failAt(at, "%v", errTooLarge)
}

// raiseError raises err as a Lua error. If err is errTooLarge, it is also recorded for Run.Refusal.
func raiseError(l *state, err error) {
	if err == errTooLarge {
		l.failTooLarge(l.caller(1))
	}
	l.fail("%v", err)
}

// clock implements os.clock, and returns the seconds since the run began.
func clock(l *state) int {
	l.run.host.NoteUndetermined()
	l.push(number(time.Since(l.meter.begun).Seconds()))
	return 1
}
