// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"sync"
	"sync/atomic"
)

// inflightWrites tracks the writes that have taken a stamp from the clock but are not in the change
// log yet. Two writers may take stamps in one order and log them in the other, so the latest stamp
// does not show which writes are logged.
//
// To avoid a lock around both steps, writers are counted per generation, as in read-copy-update
// (McKenney and Slingwine, PDCS 1998). Settled records the clock's time and starts a new
// generation, whose writers get only larger stamps. When the last writer of the previous generation
// has finished, every write up to the recorded time is logged.
type inflightWrites struct {
	generation atomic.Uint64
	active     [2]atomic.Int64 // unfinished writers in even and odd generations

	mu      sync.Mutex // guards the fields below, and advancing generation
	waiting bool       // writers of the previous generation may still be active
	noted   uint64     // the clock's time when the previous generation ended
	// settled is the time up to which all writes are logged.
	settled uint64
}

// Begin registers a write that is about to take a stamp from the clock and to be logged. Pass the
// result to [Clock.End] once the write is logged.
func (c *Clock) Begin() (turn uint64) {
	for {
		turn = c.writes.generation.Load()
		c.writes.active[turn&1].Add(1)
		if c.writes.generation.Load() == turn {
			return turn
		}
		// The generation changed in between, so Settled may have overlooked this writer. Register
		// again in the new generation.
		c.writes.active[turn&1].Add(-1)
	}
}

// End reports that the change for which Begin was called is logged.
func (c *Clock) End(turn uint64) { c.writes.active[turn&1].Add(-1) }

// Settled returns a time up to which all changes stamped by this clock are logged. No further
// stamps up to that time will be issued. Settled does not wait for writers: while one is between
// Begin and End, it returns a time from an earlier call. The result never decreases.
func (c *Clock) Settled(nowMs int64) uint64 {
	w := &c.writes
	w.mu.Lock()
	defer w.mu.Unlock()
	w.updateSettled()
	if !w.waiting {
		w.noted, w.waiting = c.advance(nowMs), true
		w.generation.Add(1)
		w.updateSettled()
	}
	return w.settled
}

// updateSettled advances settled if all writers of the previous generation have finished. The
// caller must hold mu.
func (w *inflightWrites) updateSettled() {
	if w.waiting && w.active[(w.generation.Load()-1)&1].Load() == 0 {
		w.settled, w.waiting = w.noted, false
	}
}

// Reached advances the clock to at least nowMs, and returns a time that all future stamps exceed.
func (c *Clock) Reached(nowMs int64) uint64 { return c.advance(nowMs) }

// advance moves the clock forward to at least nowMs, and returns a time that all future stamps
// exceed.
func (c *Clock) advance(nowMs int64) uint64 {
	wall := StampAt(nowMs, 0).Time
	for {
		last := c.last.Load()
		if last >= wall || c.last.CompareAndSwap(last, wall) {
			return max(last, wall)
		}
	}
}
