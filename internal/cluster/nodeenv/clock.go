// SPDX-License-Identifier: Apache-2.0

package nodeenv

import (
	"sync"
	"sync/atomic"
	"time"
)

// This file provides the time against which TTLs expire. Unlike the machine's wall clock, it
// does not jump when that clock is set back, and all hosts of a database share it.

// A SharedClock is a node's clock. While the node is the only host of its cluster, or has no replicated
// database, the clock is simply the steadyClock. Once there are other hosts, it is "detached" from
// the machine's clock: it counts elapsed time, and follows the primary's clock. So neither a jump
// in a machine's clock nor a failover makes a key expire early.
type SharedClock struct {
	Steady steadyClock
	// Suspended returns the total time that the machine was suspended, which the monotonic clock
	// omits.
	Suspended func() time.Duration
	origin    atomic.Pointer[clockOrigin] // nil while the clock simply follows the machine's wall clock

	mu      sync.Mutex // guards the fields below, and is held while shifting the clock
	synced  bool       // this node is or was the primary, or has followed a primary's clock
	floor   time.Time  // time of the newest write restored from disk; zero if there is none
	yielded time.Time  // when Yield last adjusted the clock
	// the least by which this clock was ahead of the primary's heartbeats since aheadSince
	lead time.Duration
	// since when the clock has been ahead of the primary's heartbeats; zero if it is not
	aheadSince time.Time
}

// An clockOrigin is the reference point from which the clock counts elapsed time once it no longer
// follows the machine's wall clock.
type clockOrigin struct {
	mono      time.Time     // the monotonic clock at that point
	now       time.Time     // this clock's time at that point, without a monotonic reading
	offset    time.Duration // how far now was ahead of the machine's wall clock
	suspended time.Duration
}

const (
	// clockTolerance is the difference below which two clocks count as equal, so that hosts with
	// NTP simply use their own clocks.
	clockTolerance = 20 * time.Millisecond
	// helloTolerance is the tolerance for the time in a hello message, which a busy host may have
	// delayed.
	helloTolerance = 500 * time.Millisecond
	// leadTimeout is how long the primary's heartbeats must be behind before the clock is set back.
	// A few heartbeats may simply have arrived late.
	leadTimeout = 3 * time.Second
)

// read returns the current time, and how far it is ahead of the machine's wall clock.
func (c *SharedClock) read() (now time.Time, offset time.Duration) {
	o := c.origin.Load()
	if o == nil {
		return c.Steady.read()
	}
	passed, wall := c.Steady.machine()
	counted := o.now.Add(passed.Sub(o.mono))
	if (counted.Sub(wall) - o.offset).Abs() >= clockTolerance {
		o = c.absorbStep(o, passed, wall)
	}
	return wall.Add(o.offset), o.offset
}

// absorbStep computes a new origin after the machine's wall clock has jumped, so that this clock
// does not jump with it. Time during which the machine was suspended does count as elapsed.
func (c *SharedClock) absorbStep(old *clockOrigin, passed, wall time.Time) *clockOrigin {
	suspended := c.Suspended()
	next := newClockOrigin(passed, wall, old.now.Add(passed.Sub(old.mono)+suspended-old.suspended), suspended)
	c.origin.CompareAndSwap(old, next)
	return next
}

func newClockOrigin(passed, wall, now time.Time, suspended time.Duration) *clockOrigin {
	o := &clockOrigin{mono: passed, now: now.Round(0), suspended: suspended}
	if offset := o.now.Sub(wall); offset.Abs() >= clockTolerance {
		o.offset = offset.Round(time.Millisecond)
	}
	return o
}

func (c *SharedClock) Now() time.Time {
	now, _ := c.read()
	return now
}

func (c *SharedClock) Millis() int64 {
	if c.origin.Load() == nil {
		return c.Steady.millis()
	}
	return c.Now().UnixMilli()
}

// shiftLocked moves the clock by the given amount. From then on, the clock no longer follows jumps
// of the machine's wall clock.
func (c *SharedClock) shiftLocked(by time.Duration) {
	offset := c.Offset()
	passed, wall := c.Steady.machine()
	c.origin.Store(newClockOrigin(passed, wall, wall.Add(offset+by), c.Suspended()))
	c.aheadSince = time.Time{}
}

func (c *SharedClock) IsDetached() bool { return c.origin.Load() != nil }

// Offset returns how far the clock is ahead of the machine's wall clock.
func (c *SharedClock) Offset() time.Duration {
	_, offset := c.read()
	return offset
}

// Synced reports whether the clock shows the time of a primary.
func (c *SharedClock) Synced() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.synced
}

// Resume restores the offset from the machine's wall clock that this clock had before a restart.
func (c *SharedClock) Resume(offset time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shiftLocked(offset - c.Offset())
}

// NotBefore takes the time of the newest write that was restored from disk. It advances the clock
// to that time if the clock is behind by more than helloTolerance.
func (c *SharedClock) NotBefore(floor time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.floor = floor
	if behind := floor.Sub(c.Now()); behind > helloTolerance {
		c.shiftLocked(behind)
	}
}

// Meet adjusts the clock to the time in a peer's hello. ms is that time in Unix milliseconds, asked
// is when this node requested the hello, and synced reports whether the peer has a primary's time.
// Meet has no effect once this clock has a primary's time itself.
//
// A starting node thus adopts the time of a running cluster. If all hosts were stopped, none knows
// for how long. They then choose the earliest plausible time, so that no key expires early.
func (c *SharedClock) Meet(ms int64, asked time.Time, synced bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if by := c.correctionLocked(ms, asked, synced); by != 0 {
		c.shiftLocked(by)
	}
}

// WouldSetBack reports whether Meet would set the clock back for a hello that has taken no time to
// arrive.
func (c *SharedClock) WouldSetBack(ms int64, synced bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.correctionLocked(ms, time.Now(), synced) < 0
}

// correctionLocked returns by how much Meet moves the clock.
func (c *SharedClock) correctionLocked(ms int64, asked time.Time, synced bool) time.Duration {
	theirs := time.UnixMilli(ms)
	by := theirs.Sub(c.Now())
	// The peer has read its clock at some point since it was asked, so it may only seem to be behind.
	// The elapsed time is measured last, so that it includes any stall of this process.
	if by < 0 {
		by = min(by+time.Since(asked), 0)
	}
	isEarlierAndPlausible := by < 0 && !c.floor.IsZero() && c.floor.Sub(theirs) <= MaxClockDifference
	if c.synced || by.Abs() <= helloTolerance || !(synced || isEarlierAndPlausible) {
		return 0
	}
	return by
}

// Yield moves the clock towards the time (Unix ms) of a peer that does not use a shared clock. Such
// a peer cannot link if the clocks differ by more than MaxClockSkew.
//
// Yield acts only if the peer agrees with this machine's wall clock. If this clock is behind, it
// jumps forward. If it is ahead, it falls back by 1% of the elapsed time.
func (c *SharedClock) Yield(ms int64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	now, offset := c.read()
	agrees := now.Add(-offset).Sub(time.UnixMilli(ms)).Abs() <= helloTolerance
	if !c.IsDetached() || offset == 0 || !agrees {
		return
	}
	c.shiftLocked(-min(offset, min(time.Since(c.yielded), 10*time.Second)/100))
	c.yielded = time.Now()
}

// SetPrimary is called while the node is the primary. If hasOtherHosts is true, the clock stops
// following jumps of the machine's wall clock, because the other hosts follow this clock.
func (c *SharedClock) SetPrimary(hasOtherHosts bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synced, c.aheadSince = true, time.Time{}
	if hasOtherHosts && !c.IsDetached() {
		c.shiftLocked(0)
	}
}

// Follow adjusts the clock to primaryTime, the time in a heartbeat from the primary. The heartbeat
// may have been in transit for up to the round-trip time, trip.
func (c *SharedClock) Follow(primaryTime time.Time, trip time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synced = true
	if !c.IsDetached() {
		c.shiftLocked(0)
	}
	now, offset := c.read()
	lead := now.Sub(primaryTime)
	fits := func(lead time.Duration) bool { return -clockTolerance < lead && lead < trip+clockTolerance }
	switch {
	case lead <= -clockTolerance:
		// This clock is behind, which a delay cannot explain, so catch up immediately.
		c.shiftLocked(-lead)
	// The machine's wall clock matches the primary too, so drop the offset and use it.
	case fits(lead) && offset != 0 && fits(lead-offset) && trip < helloTolerance:
		c.shiftLocked(-offset)
	case fits(lead):
		c.aheadSince = time.Time{}
	case c.aheadSince.IsZero():
		// This clock seems to be ahead. Observe that for leadTimeout before setting it back.
		c.lead, c.aheadSince = lead, time.Now()
	case time.Since(c.aheadSince) < leadTimeout:
		c.lead = min(c.lead, lead)
	default:
		c.shiftLocked(min(0, trip/2-min(c.lead, lead)))
	}
}

// DropLead sets the clock back to the primary's time if it is well ahead, without waiting for
// leadTimeout. It is called when the node discards its own history. A smaller lead is left to
// Follow, because a single late heartbeat looks the same, and would set a correct clock back.
func (c *SharedClock) DropLead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.aheadSince.IsZero() && c.lead > leadTimeout {
		c.shiftLocked(-c.lead)
	}
}
