// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"slices"
	"time"

	"lateral/cache"
)

// The write with the newest version wins, so a single clock that is ahead would win every
// conflict and advance the logical clocks of all members. Therefore a peer that is ahead by
// more than MaxSkew is refused, because of its hello, a heartbeat or the version of a change.
// A node whose clock is behind is not refused here, but sees its peers as ahead.
//
// Nodes that have an order share one clock, whatever their machines say (package node). So the links between them
// are exempt, and the difference of their machines' clocks is only reported.

// A SharedClock is the source of Config.Now on a node with an order.
type SharedClock interface {
	// Offset returns by how much it is ahead of the machine's clock.
	Offset() time.Duration
	// Synced reports whether it shows the time of a primary.
	Synced() bool
	// Meet is given the same clock of a peer, before their link is used. It may have been read up to an age ago.
	Meet(ms int64, age time.Duration, synced bool)
	// Yield is given the clock of a node on another host that does not share it, even if that is refused.
	Yield(ms int64)
}

func (m *Mesh) sharesClock(h *hello) bool { return m.c.Shared != nil && h.hasViews() }

// checkClock takes in the clock of a hello, and may refuse it.
func (m *Mesh) checkClock(h *hello) error {
	shared := m.sharesClock(h)
	if shared {
		m.c.Shared.Meet(h.Now, h.trip, h.Synced)
	} else if m.c.Shared != nil && h.Host != m.c.Host && h.Layer == nil {
		m.c.Shared.Yield(h.Now)
	}
	if m.c.HeardClock != nil {
		m.c.HeardClock(h.Now)
	}
	now := m.c.Now().UnixMilli()
	if off := h.Now - now; max(off, -off) <= m.c.MaxSkew.Milliseconds() {
		m.clockAgreedAt.Store(now - m.Age().Milliseconds())
	}
	if shared {
		return nil
	}
	return m.checkSkew("its clock", h.Now, now)
}

// ConfirmsClock reports whether the machine of a linked peer shows the time of the SharedClock.
func (r *MemberList) ConfirmsClock() bool {
	return slices.ContainsFunc(r.Links(), func(l *Link) bool { return l.confirmsClock.Load() })
}

func (m *Mesh) beyondSkew(ms int64) bool { return m.c.MaxSkew > 0 && ms > m.c.MaxSkew.Milliseconds() }

// checkSkew returns an error if a peer's time (ms) is too far ahead of now, the local one.
func (m *Mesh) checkSkew(what string, ms, now int64) error {
	by := ms - now
	if !m.beyondSkew(by) {
		return nil
	}
	m.counters.skewed.Add(1)
	return clockAheadError{fmt.Errorf("%s is %v "+aheadOf+", at most %v is allowed (MaxClockSkew): whatever it writes would win over all others; set both clocks by NTP, and restart a service that wrote while its clock was ahead",
		what, (time.Duration(by) * time.Millisecond).Round(time.Millisecond), m.c.MaxSkew)}
}

// VersionAhead returns an error that ends a link if an element's version is beyond MaxSkew.
func (l *Link) VersionAhead(e *cache.Element, now int64) error {
	if l.m.sharesClock(&l.peerHello) {
		return nil
	}
	return l.m.checkSkew("the stamp of a change", max(e.Stamp.UnixMilli(), e.LifeBegan()), now)
}

// clockAheadError refuses a peer because of its clock. The peer is sent the reason, as it cannot
// detect that itself.
type clockAheadError struct{ error }

// aheadOf is the part of that text by which every version recognises it.
const aheadOf = "ahead of this node's clock"

// Refused returns why this node is refused, if more members refuse it because of its clock
// than are linked with it, otherwise "".
func (d *Dialer) Refused() (why string) {
	n := 0
	d.mu.Lock()
	for _, reason := range d.failures {
		if refusesClock(reason) {
			n, why = n+1, reason
		}
	}
	d.mu.Unlock()
	if n <= len(d.memberList.Linked()) {
		return ""
	}
	return why
}

// ClockAgreed reports whether some member's clock was within MaxSkew of the current setting of
// this node's clock.
func (m *Mesh) ClockAgreed() bool {
	was := m.clockAgreedAt.Load()
	off := m.c.Now().UnixMilli() - m.Age().Milliseconds() - was
	return was != 0 && max(off, -off) <= m.c.MaxSkew.Milliseconds()
}
