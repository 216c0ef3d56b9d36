// SPDX-License-Identifier: Apache-2.0

package script

import (
	"errors"
	"time"

	"lateral/internal/redis/wire"
)

// A failure is an error with the text that Redis and its libraries use.
type failure string

func (f failure) Error() string { return string(f) }

// Reasons why a script was ended.
var (
	ErrTime   = errors.New("it ran for too long")
	ErrMemory = error(wire.LimitError("OOM there is not enough memory for the script: " + wire.Remedy))

	errTooLarge = errors.New("resulting string too large")
	errResult   = errors.New("the script returned too much, or a table within itself")
)

const (
	stepsBetween   = 16               // steps between two readings of the clock
	longText       = 256              // bytes of a string from which comparing or hashing it is a step
	heapCheckBytes = 4 << 20          // bytes made between two measurements of the heap
	lightBytes     = 256 << 10        // bytes made, after which a run is heavy
	lightTime      = time.Millisecond // or time taken
	slowAfter      = 10 * time.Millisecond
	heapEvery      = 5 * time.Millisecond
)

// A meter ends a run that takes too much time or memory. Calls, iterations and all operations whose cost
// the source does not bound count steps, in the goroutine of the script.
type meter struct {
	abortErr error // the run has been ended

	begun     time.Time
	timeLimit time.Duration // 0: no limit
	held      uint64        // the last result of Host.Poll
	steps     int           // since the clock was read
	bytes     int           // made since the heap was measured

	// Measuring the heap takes longer than most scripts, so it begins when a run becomes heavy.
	heavy     bool
	heapLimit uint64        // see becomeHeavy
	deepest   int           // see checkStackGrowth
	heapDue   time.Duration // the time into the run after which the heap is measured again
}

func (m *meter) start(most time.Duration) {
	m.begun, m.timeLimit, m.heapDue = time.Now(), most, lightTime
}

// abort raises an error that the script cannot catch.
func (l *state) abort(why error) {
	l.meter.abortErr = why
	l.throw(value{})
}

// step counts a part of the work.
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

// checkLimits ends the run if one is exceeded.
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

// checkTime ends a run that is cancelled or out of time.
func (l *state) checkTime() (took time.Duration) {
	l.checkCancelled()
	took = time.Since(l.meter.begun) // reads one clock, where time.Now reads two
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

// account counts a step that allocates n bytes.
func (l *state) account(n int) {
	m := &l.meter
	m.bytes += n
	if m.bytes >= heapCheckBytes || (!m.heavy && m.bytes >= lightBytes) {
		m.heapDue, m.steps = 0, stepsBetween
	}
	l.step()
}

// accountString is called by functions that have made a string, or are about to, of n bytes.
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

// raiseError raises an error, and records it if it is that of a limit.
func raiseError(l *state, err error) {
	if err == errTooLarge {
		l.failTooLarge(l.caller(1))
	}
	l.fail("%v", err)
}

// clock is os.clock: the seconds since the run began.
func clock(l *state) int {
	l.push(number(time.Since(l.meter.begun).Seconds()))
	return 1
}
