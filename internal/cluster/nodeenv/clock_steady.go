// SPDX-License-Identifier: Apache-2.0

package nodeenv

import (
	"sync/atomic"
	"time"
)

// A steadyClock follows the machine's wall clock, except when that clock is set back. It then keeps
// counting elapsed time, so that TTLs and locks expire when they should. It runs 1% slow to let the
// wall clock catch up, and follows the wall clock again once they differ by less than a second.
//
// If the wall clock was wrong before it was set back, the steadyClock stays ahead of the peers'
// clocks, and they reject the node (MaxClockSkew). Heard corrects that from the times that the
// peers report.
type steadyClock struct {
	Wall   func() time.Time // nil: time.Now
	anchor atomic.Pointer[clockAnchor]
}

// An clockAnchor is the reference point from which a steadyClock counts.
type clockAnchor struct {
	mono        time.Time // the monotonic clock at that point
	now         time.Time // the steadyClock's time at that point, without a monotonic reading
	matchesWall bool      // now was equal to the wall clock
}

// anchorAge is how often the anchor is renewed. millis may miss a backward jump of the wall clock
// that is smaller than this.
const anchorAge = 100 * time.Millisecond

// machine reads the monotonic clock and the wall clock.
func (c *steadyClock) machine() (passed, wall time.Time) {
	passed = time.Now()
	if c.Wall == nil {
		return passed, passed
	}
	return passed, c.Wall()
}

// read returns the current time, and how far it is ahead of the wall clock.
func (c *steadyClock) read() (now time.Time, ahead time.Duration) {
	passed, wall := c.machine()
	a := c.anchor.Load()
	if a == nil {
		c.anchor.CompareAndSwap(nil, &clockAnchor{passed, wall.Round(0), true})
		return wall, 0
	}
	since := passed.Sub(a.mono)
	counted := a.now.Add(since - since/100)
	ahead = counted.Sub(wall.Round(0))
	// Follow a backward step of less than a second. That may prolong a TTL by as much.
	if ahead < MaxClockDifference {
		ahead = 0
	}
	now = wall.Add(ahead)
	if since > anchorAge || now.Round(0).Sub(counted) > anchorAge {
		c.anchor.CompareAndSwap(a, &clockAnchor{passed, now.Round(0), ahead == 0})
	}
	return now, ahead
}

func (c *steadyClock) now() time.Time {
	now, _ := c.read()
	return now
}

// millis returns the current time in Unix milliseconds. Every request calls it, so it has a fast
// path: while the wall clock is within anchorAge after the anchor, the wall clock is returned
// directly.
func (c *steadyClock) millis() int64 {
	if a := c.anchor.Load(); a != nil && a.matchesWall && c.Wall == nil {
		now := time.Now()
		if since := now.UnixNano() - a.now.UnixNano(); since >= 0 && since < int64(anchorAge) {
			return now.UnixMilli()
		}
	}
	return c.now().UnixMilli()
}

// Heard takes a peer's time, in Unix milliseconds, whether or not the peer is linked. After the
// wall clock was set back, this clock runs ahead of it. If the peer agrees with the wall clock, the
// step was a correction, and this clock is reset to the wall clock.
func (c *steadyClock) Heard(peer int64) {
	now, ahead := c.read()
	wall := now.Add(-ahead)
	if ahead > MaxClockDifference && now.UnixMilli()-peer > MaxClockDifference.Milliseconds() && wall.Sub(time.UnixMilli(peer)).Abs() <= MaxClockDifference {
		c.anchor.Store(&clockAnchor{time.Now(), wall.Round(0), true})
	}
}

// MaxClockDifference is how much the clocks of two members may differ.
const MaxClockDifference = time.Second
