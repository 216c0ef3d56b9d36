// SPDX-License-Identifier: Apache-2.0

// Package watchdog lets a loop that serves many clients do work inline that nearly always takes
// microseconds but may block, such as a write to a file. Passing that work to another goroutine
// would wake two threads every time. With a watchdog, only the rare slow case has a cost: a new
// goroutine takes over the loop, and the old one exits when its work is done.
//
// The loop brackets the work with Watchdog.Begin and Watchdog.End. It may call Begin only where it
// holds no lock, and where a new call of the loop function would continue correctly.
package watchdog

import (
	"slices"
	"sync"
	"time"
)

// Run runs a loop, and returns when the loop has finished. A Watchdog may move the loop to a new
// goroutine meanwhile, and Run does not wait for the old one. The loop must pass resume to
// Watchdog.Begin, and must return true as soon as Watchdog.End does.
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

// A Watchdog checks once per Period for loops that are between Begin and End, and moves each to a
// new goroutine. It does not measure how long the work has taken, so requests need no clock or
// timer. An unnecessary move costs only one goroutine, and keeps this rarely needed code exercised.
type Watchdog struct {
	Period time.Duration
	// Delegate is called on the new goroutine before it resumes the loop. It must hand off any work
	// that the old, blocked goroutine may be unable to finish.
	Delegate func()

	mu       sync.Mutex // guards the fields below; no other lock is taken while it is held
	shifts   []*Task
	replaced int // number of replaced goroutines that have not called End yet
	ticks    int // periods left until the timer stops; 0 while it is stopped
	timer    *time.Timer
	closed   bool
}

// A Task represents the work that a loop's goroutine does between Begin and End.
type Task struct{ resume func() }

// idleTicks is how many periods the timer keeps running after the last Begin, so that occasional
// requests do not have to restart it.
const idleTicks = 50

// Begin registers the start of work that may block. It returns nil if the loop must not do the work
// itself: after Close, and while a goroutine that was replaced is still blocked. A hanging disk,
// for example, therefore stalls the loop only once, for at most one Period.
func (w *Watchdog) Begin(resume func()) *Task {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.replaced > 0 || w.closed {
		return nil
	}
	if w.ticks == 0 {
		w.timer = time.AfterFunc(w.Period, w.tick)
	}
	w.ticks = idleTicks
	s := &Task{resume}
	w.shifts = append(w.shifts, s)
	return s
}

// End registers the end of the work, and reports whether another goroutine has taken over the loop.
// If so, the caller must return without touching the loop's state.
func (w *Watchdog) End(s *Task) (relieved bool) {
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

// ReplaceAll moves each loop that is between Begin and End to a new goroutine.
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

// Close replaces the goroutines of all busy loops, and makes later calls of Begin return nil.
func (w *Watchdog) Close() {
	w.mu.Lock()
	w.closed = true
	w.mu.Unlock()
	w.ReplaceAll()
}
