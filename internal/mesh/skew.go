// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"time"

	"lateral/cache"
)

// The write with the newest version wins, so a single clock that is ahead would win every
// conflict and advance the logical clocks of all members. Therefore a peer that is ahead by
// more than MaxSkew is refused, because of its hello, a heartbeat or the version of a change.
// A node whose clock is behind is not refused here, but sees its peers as ahead.

func (m *Mesh) beyondSkew(ms int64) bool { return m.c.MaxSkew > 0 && ms > m.c.MaxSkew.Milliseconds() }

// ahead returns an error if a peer's time (ms) is too far ahead of now, the local one.
func (m *Mesh) ahead(what string, ms, now int64) error {
	by := ms - now
	if !m.beyondSkew(by) {
		return nil
	}
	m.counters.skewed.Add(1)
	return errAhead{fmt.Errorf("%s is %v "+aheadOf+", at most %v is allowed (MaxClockSkew): whatever it writes would win over all others; set both clocks by NTP, and restart a service that wrote while its clock was ahead",
		what, (time.Duration(by) * time.Millisecond).Round(time.Millisecond), m.c.MaxSkew)}
}

// VersionAhead returns an error that ends a link if an element's version is beyond MaxSkew.
func (m *Mesh) VersionAhead(e *cache.Element, now int64) error {
	return m.ahead("the stamp of a change", max(e.Stamp.UnixMilli(), e.LifeBegan()), now)
}

// errAhead refuses a peer because of its clock. The peer is sent the reason, as it cannot
// detect that itself.
type errAhead struct{ error }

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
	if n <= len(d.roster.Linked()) {
		return ""
	}
	return why
}

// ClockAgreed reports whether some member's clock was within MaxSkew of the current setting of
// this node's clock.
func (m *Mesh) ClockAgreed() bool {
	was := m.agreed.Load()
	off := m.c.Now().UnixMilli() - m.Age().Milliseconds() - was
	return was != 0 && max(off, -off) <= m.c.MaxSkew.Milliseconds()
}
