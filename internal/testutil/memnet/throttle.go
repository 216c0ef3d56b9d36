// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"net/netip"
	"time"
)

// A throttle is a host's CPU quota. The zero value means no quota.
type throttle struct {
	since        time.Time
	runs, period time.Duration
}

// next returns the earliest time, at or after t, at which the host is running.
func (q *throttle) next(t time.Time) time.Time {
	if q.period == 0 {
		return t
	}
	phase := t.Sub(q.since) % q.period
	if phase < q.runs {
		return t
	}
	return t.Add(q.period - phase)
}

// Throttle simulates a CPU quota under which a host runs only for the duration runs at the start of
// each period. A period of 0 removes the quota. Goroutines cannot be paused, so instead the host's
// connections to other hosts carry no data for the rest of each period, and Host.Stall reports how
// late its timers would fire.
func (n *Net) Throttle(addr netip.Addr, runs, period time.Duration) {
	n.mu.Lock()
	defer n.mu.Unlock()
	*n.throttleLocked(addr) = throttle{time.Now(), runs, period}
}

func (n *Net) throttleLocked(addr netip.Addr) *throttle {
	if n.throttles[addr] == nil {
		n.throttles[addr] = new(throttle)
	}
	return n.throttles[addr]
}

// Stall returns how long Net.Throttle would keep the process from running, starting from the
// present time.
func (h *Host) Stall() time.Duration {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Until(n.throttleLocked(h.m.addr).next(time.Now()))
}

// Stall returns how long Net.Throttle would keep the process from running, starting from the
// present time.
func (e *Edge) Stall() time.Duration { return e.h.Stall() }
