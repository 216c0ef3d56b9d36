// SPDX-License-Identifier: Apache-2.0

package memnet

import (
	"net/netip"
	"time"
)

// A throttle is a CPU quota of a host. The zero value is none.
type throttle struct {
	since        time.Time
	runs, period time.Duration
}

// next returns the first moment from t on at which the host runs.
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

// Throttle imitates a host that runs only at the beginning of each period, from now on. A period of 0 ends that.
// Goroutines cannot be stopped, so its connections with other hosts carry nothing in between, and Host.Stall tells
// its processes how late their timers would be.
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

// Stall returns for how long the process would not run from now on, because of Throttle.
func (h *Host) Stall() time.Duration {
	n := h.n
	n.mu.Lock()
	defer n.mu.Unlock()
	return time.Until(n.throttleLocked(h.m.addr).next(time.Now()))
}

// Stall is that of Host.
func (e *Edge) Stall() time.Duration { return e.h.Stall() }
