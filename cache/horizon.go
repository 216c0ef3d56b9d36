// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"sync"
	"sync/atomic"
)

// inflightWrites tracks stamps that were taken from the clock and are not in the log yet. Two writers
// may take stamps in one order and log them in the other, so the last stamp that was taken
// does not tell which ones are logged. Instead of holding a lock around both steps, writers
// are counted by turns: a turn that begins after a time was noted only gets larger stamps, and
// once no writer of the previous turn is left, everything up to that time is logged
// (read-copy-update: McKenney and Slingwine, PDCS 1998).
type inflightWrites struct {
	generation atomic.Uint64
	active     [2]atomic.Int64 // writers in even and odd turns

	mu      sync.Mutex // guards the fields below, and ending a turn
	waiting bool       // for the writers of the previous turn
	noted   uint64     // the time noted when that turn ended
	settled uint64
}

// Begin must be called before a stamp is taken from the clock for something that will be
// logged. Its result must be passed to End after that.
func (c *Clock) Begin() (turn uint64) {
	for {
		turn = c.writes.generation.Load()
		c.writes.active[turn&1].Add(1)
		if c.writes.generation.Load() == turn {
			return turn
		}
		c.writes.active[turn&1].Add(-1) // the turn has ended: Settled may no longer wait for it
	}
}

// End reports that the change for which Begin was called is logged.
func (c *Clock) End(turn uint64) { c.writes.active[turn&1].Add(-1) }

// Settled returns a time up to which all changes with stamps of this clock are logged; no
// further stamps up to it will be handed out. It does not block: while a writer is between
// Begin and End, it returns the time of an earlier call. It never decreases.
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

// updateSettled updates settled if no writer of the previous turn is left.
func (w *inflightWrites) updateSettled() {
	if w.waiting && w.active[(w.generation.Load()-1)&1].Load() == 0 {
		w.settled, w.waiting = w.noted, false
	}
}

// Reached returns a time that all further stamps exceed.
func (c *Clock) Reached(nowMs int64) uint64 { return c.advance(nowMs) }

// advance makes all further stamps larger than now, and returns the time that they exceed.
func (c *Clock) advance(nowMs int64) uint64 {
	wall := StampAt(nowMs, 0).Time
	for {
		last := c.last.Load()
		if last >= wall || c.last.CompareAndSwap(last, wall) {
			return max(last, wall)
		}
	}
}
