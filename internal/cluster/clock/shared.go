// SPDX-License-Identifier: Apache-2.0

// Package clock has the time by which lifetimes end. It does not go back with the machine's clock, and the hosts of
// a database share it.
package clock

import (
	"sync"
	"sync/atomic"
	"time"
)

// A Shared is the clock of a node. While the node is the only host of its cluster, or has no order, it is the
// steadyClock. With other hosts it is detached from the machine's: it counts the time that passes, and follows the
// primary's. So no step of a machine's clock, and no change of primary, ends a lifetime early.
type Shared struct {
	Steady    steadyClock
	Suspended func() time.Duration   // for how long the machine has slept, which the monotonic clock leaves out
	origin    atomic.Pointer[origin] // nil until it is detached

	mu         sync.Mutex    // guards what follows, and is held to shift the clock
	synced     bool          // it is that of a primary, or has followed one
	floor      time.Time     // of the newest restored write; zero without any
	yielded    time.Time     // when Yield last slowed it
	lead       time.Duration // the least by which it was ahead of the primary's heartbeats since leading
	aheadSince time.Time     // zero unless it was ahead of the last heartbeat
}

// An origin is a moment from which a detached clock counts.
type origin struct {
	mono      time.Time     // whose monotonic reading counts
	now       time.Time     // what the clock showed then, without one
	offset    time.Duration // by how much that was ahead of the machine's
	suspended time.Duration
}

const (
	// clockTolerance is the difference below which two clocks count as equal, so that hosts with NTP use their own.
	clockTolerance = 20 * time.Millisecond
	// helloTolerance is the same for the time in a hello, which may have waited for a busy host.
	helloTolerance = 500 * time.Millisecond
	// leadTimeout is for how long heartbeats must be behind to set the clock back, as they may just be late.
	leadTimeout = 3 * time.Second
)

// read returns what the clock shows, and by how much that is ahead of the machine's.
func (c *Shared) read() (now time.Time, offset time.Duration) {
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

// absorbStep returns the origin after a step of the machine's clock.
func (c *Shared) absorbStep(old *origin, passed, wall time.Time) *origin {
	suspended := c.Suspended()
	next := newOrigin(passed, wall, old.now.Add(passed.Sub(old.mono)+suspended-old.suspended), suspended)
	c.origin.CompareAndSwap(old, next)
	return next
}

func newOrigin(passed, wall, now time.Time, suspended time.Duration) *origin {
	o := &origin{mono: passed, now: now.Round(0), suspended: suspended}
	if offset := o.now.Sub(wall); offset.Abs() >= clockTolerance {
		o.offset = offset.Round(time.Millisecond)
	}
	return o
}

func (c *Shared) Now() time.Time {
	now, _ := c.read()
	return now
}

func (c *Shared) Millis() int64 {
	if c.origin.Load() == nil {
		return c.Steady.millis()
	}
	return c.Now().UnixMilli()
}

// shiftLocked moves the clock, and detaches it.
func (c *Shared) shiftLocked(by time.Duration) {
	offset := c.Offset()
	passed, wall := c.Steady.machine()
	c.origin.Store(newOrigin(passed, wall, wall.Add(offset+by), c.Suspended()))
	c.aheadSince = time.Time{}
}

func (c *Shared) IsDetached() bool { return c.origin.Load() != nil }

// Offset is that of mesh.SharedClock.
func (c *Shared) Offset() time.Duration {
	_, offset := c.read()
	return offset
}

// Synced is that of mesh.SharedClock.
func (c *Shared) Synced() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.synced
}

// Resume detaches the clock with the offset that it had before a restart.
func (c *Shared) Resume(offset time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.shiftLocked(offset - c.Offset())
}

// NotBefore is given the time of the newest restored write, before which a resumed clock cannot be.
func (c *Shared) NotBefore(floor time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.floor = floor
	if behind := floor.Sub(c.Now()); behind > helloTolerance {
		c.shiftLocked(behind)
	}
}

// Meet is that of mesh.SharedClock. A node that starts takes the time of a running cluster. If all hosts have
// stopped, none knows for how long, and the earliest possible time ends no lifetime early.
func (c *Shared) Meet(ms int64, age time.Duration, synced bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	theirs := time.UnixMilli(ms)
	by := theirs.Sub(c.Now())
	if by < 0 { // a late hello is no slow clock
		by = min(by+age, 0)
	}
	switch {
	case c.synced, by.Abs() <= helloTolerance:
	case synced:
		c.shiftLocked(by)
	case by < 0 && !c.floor.IsZero() && c.floor.Sub(theirs) <= MaxDifference:
		c.shiftLocked(by)
	}
}

// Yield is that of mesh.SharedClock. Such a node cannot link beyond MaxClockSkew. If it agrees with this machine,
// the clock approaches both as the steadyClock would: forward at once, and back by a hundredth of the time.
func (c *Shared) Yield(ms int64) {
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

// SetPrimary is called while the node is the primary. company says that its view has other hosts.
func (c *Shared) SetPrimary(company bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synced, c.aheadSince = true, time.Time{}
	if company && !c.IsDetached() {
		c.shiftLocked(0)
	}
}

// Follow takes in the time of a heartbeat of the primary, which has been under way for up to a round trip.
func (c *Shared) Follow(primary time.Time, trip time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.synced = true
	if !c.IsDetached() {
		c.shiftLocked(0)
	}
	now, offset := c.read()
	lead := now.Sub(primary)
	fits := func(lead time.Duration) bool { return -clockTolerance < lead && lead < trip+clockTolerance }
	switch {
	case lead <= -clockTolerance:
		c.shiftLocked(-lead)
	case fits(lead) && offset != 0 && fits(lead-offset) && trip < helloTolerance: // the machine's clock is as good
		c.shiftLocked(-offset)
	case fits(lead):
		c.aheadSince = time.Time{}
	case c.aheadSince.IsZero():
		c.lead, c.aheadSince = lead, time.Now()
	case time.Since(c.aheadSince) < leadTimeout:
		c.lead = min(c.lead, lead)
	default:
		c.shiftLocked(min(0, trip/2-min(c.lead, lead)))
	}
}

// DropLead sets the clock back without waiting for leadTimeout, when the node gives up its own history.
func (c *Shared) DropLead() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.aheadSince.IsZero() && c.lead > helloTolerance {
		c.shiftLocked(-c.lead)
	}
}
