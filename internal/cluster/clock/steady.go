// SPDX-License-Identifier: Apache-2.0

package clock

import (
	"sync/atomic"
	"time"
)

// A steadyClock is the machine's wall clock, but does not go back with it: when that is set back, time goes
// on here as it has passed, so that lifetimes and locks end when they should. It waits for the
// wall clock by a hundredth of the time that passes, and follows it where they differ by less than a second.
//
// If the wall clock was ahead before, and is right now, this one is ahead of those of the peers, and they
// refuse the node (MaxClockSkew). What they tell of theirs decides then, see Heard.
type steadyClock struct {
	Wall   func() time.Time // nil: time.Now
	anchor atomic.Pointer[anchor]
}

// An anchor is a moment from which time is counted.
type anchor struct {
	mono        time.Time // whose monotonic reading counts
	now         time.Time // what this clock showed then, without one
	matchesWall bool      // that was the wall clock
}

// anchorAge is how old an anchor may be: by that the clock may go back.
const anchorAge = 100 * time.Millisecond

// machine reads the monotonic clock and the wall clock.
func (c *steadyClock) machine() (passed, wall time.Time) {
	passed = time.Now()
	if c.Wall == nil {
		return passed, passed
	}
	return passed, c.Wall()
}

// read returns what the clock shows, and by how much that is ahead of the wall clock.
func (c *steadyClock) read() (now time.Time, ahead time.Duration) {
	passed, wall := c.machine()
	a := c.anchor.Load()
	if a == nil {
		c.anchor.CompareAndSwap(nil, &anchor{passed, wall.Round(0), true})
		return wall, 0
	}
	since := passed.Sub(a.mono)
	counted := a.now.Add(since - since/100)
	ahead = counted.Sub(wall.Round(0))
	if ahead < MaxDifference { // a lifetime may be longer by that
		ahead = 0
	}
	now = wall.Add(ahead)
	if since > anchorAge || now.Round(0).Sub(counted) > anchorAge {
		c.anchor.CompareAndSwap(a, &anchor{passed, now.Round(0), ahead == 0})
	}
	return now, ahead
}

func (c *steadyClock) now() time.Time {
	now, _ := c.read()
	return now
}

// millis is now in ms since 1970. Every request asks for it, so while the wall clock goes on
// from the anchor nothing else is looked at.
func (c *steadyClock) millis() int64 {
	if a := c.anchor.Load(); a != nil && a.matchesWall && c.Wall == nil {
		now := time.Now()
		if since := now.UnixNano() - a.now.UnixNano(); since >= 0 && since < int64(anchorAge) {
			return now.UnixMilli()
		}
	}
	return c.now().UnixMilli()
}

// Heard takes in what a peer's clock shows (ms since 1970), of which there may be a link or not. If
// that is with the wall clock, this one goes back to it.
func (c *steadyClock) Heard(peer int64) {
	now, ahead := c.read()
	wall := now.Add(-ahead)
	if ahead > MaxDifference && now.UnixMilli()-peer > MaxDifference.Milliseconds() && wall.Sub(time.UnixMilli(peer)).Abs() <= MaxDifference {
		c.anchor.Store(&anchor{time.Now(), wall.Round(0), true})
	}
}

// MaxDifference is by how much the clocks of two members may differ.
const MaxDifference = time.Second
