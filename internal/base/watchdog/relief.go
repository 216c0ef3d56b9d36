// SPDX-License-Identifier: Apache-2.0

// Package watchdog lets a loop that serves many clients do work which nearly always takes microseconds, but may hang, such
// as a write to a file. Handing that work to another goroutine would wake two threads each time. Here only the rare case
// pays: a new goroutine continues the loop, and the old one ends when its work does.
//
// A loop begins a shift only where it holds no lock, and where a new call of its function would continue it.
package watchdog

import (
	"slices"
	"sync"
	"time"
)

// Run returns when a loop has ended, whichever goroutine has it by then. It does not wait for those that were relieved.
// The loop passes resume to Watchdog.Begin, and returns true as soon as Watchdog.End does.
func Run(loop func(resume func()) (relieved bool)) {
	ended := make(chan struct{})
	var resume func()
	resume = func() {
		relieved := loop(resume)
		if !relieved {
			close(ended)
		}
	}
	go resume()
	<-ended
}

// A Watchdog relieves the loops that it finds at work. It does not ask for how long they have been: relief costs one
// goroutine, a request is spared clock and timer, and the path of a fault runs every day.
type Watchdog struct {
	Period   time.Duration
	Delegate func() // has others finish what a relieved goroutine may not

	mu       sync.Mutex // guards what follows; no lock is taken under it
	shifts   []*Shift
	replaced int // goroutines that have lost their loop, and still work
	ticks    int // until the timer stops; 0 while it is stopped
	timer    *time.Timer
	closed   bool
}

// A Shift is the work of a loop's goroutine between two reads.
type Shift struct{ resume func() }

// idleTicks is for how many periods the timer outlasts the last shift, so that occasional requests do not start it.
const idleTicks = 50

// Begin returns nil if the loop must not do the work itself. That holds while an earlier goroutine is kept, so a fault
// delays a loop by one period in all.
func (w *Watchdog) Begin(resume func()) *Shift {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.replaced > 0 || w.closed {
		return nil
	}
	if w.ticks == 0 {
		w.timer = time.AfterFunc(w.Period, w.tick)
	}
	w.ticks = idleTicks
	s := &Shift{resume}
	w.shifts = append(w.shifts, s)
	return s
}

// End reports whether another goroutine has the loop. The caller must then return without touching the loop's state.
func (w *Watchdog) End(s *Shift) (relieved bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	i := slices.Index(w.shifts, s)
	if i < 0 {
		w.replaced--
		return true
	}
	w.shifts = slices.Delete(w.shifts, i, i+1)
	return false
}

func (w *Watchdog) tick() {
	w.ReplaceAll()
	w.mu.Lock()
	defer w.mu.Unlock()
	w.ticks--
	if w.ticks > 0 && !w.closed {
		w.timer.Reset(w.Period)
	}
}

// ReplaceAll gives each loop that is at work to a new goroutine.
func (w *Watchdog) ReplaceAll() {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.shifts {
		go func() {
			w.Delegate()
			s.resume()
		}()
	}
	w.replaced += len(w.shifts)
	w.shifts = nil
}

// Close relieves all loops, and lets no further shift begin.
func (w *Watchdog) Close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.ReplaceAll()
}
