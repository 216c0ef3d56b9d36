// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

// The write with the newest version wins, so a single clock that is ahead would win every conflict
// and advance the logical clocks of all members. A peer is therefore refused if its hello, a
// heartbeat or the version of a change is more than MaxSkew ahead. A node whose clock is behind is
// not refused, but sees its peers as ahead.
//
// Nodes that run a replicator share one logical clock, regardless of their machines' clocks
// (package node). Links between them are exempt, and the difference between their machines' clocks
// is only reported.

// A SharedClock is the cluster-wide clock of nodes that replicate databases. It follows the
// primary's time rather than the machine's, and is the source of Config.Now on those nodes.
type SharedClock interface {
	// Offset returns how far the shared clock is ahead of the machine's clock.
	Offset() time.Duration
	// Synced reports whether the clock has been set by a primary, which may be this node.
	Synced() bool
	// Meet adjusts the clock to the time in a peer's hello, before the link is used. ms is the
	// peer's time in Unix ms, asked is when this node requested the hello, and synced is the peer's
	// Synced.
	Meet(ms int64, asked time.Time, synced bool)
	// WouldSetBack reports whether Meet would set the clock back if the hello had no delay.
	WouldSetBack(ms int64, synced bool) bool
	// Yield adjusts the clock to the time (Unix ms) of a peer on another host that has no shared
	// clock, so that the two can stay within MaxSkew. It is called even if the peer is then
	// refused.
	Yield(ms int64)
}

func (m *Mesh) sharesClock(h *hello) bool { return m.c.Shared != nil && h.hasViews() }

// readTimedHello reads the hello on an accepted connection.
//
// The dialler sends its hello unasked, so the listener cannot know how long the hello has been
// waiting, for example during a stall of either process. An old hello looks like a clock that is
// behind, and setting the SharedClock back would lengthen every TTL. The listener therefore
// requests a second hello before it sets the clock back, and times that round trip.
func (m *Mesh) readTimedHello(conn net.Conn, in *connReader) (*hello, error) {
	h, err := m.readHello(in)
	if err != nil {
		return nil, err
	}
	asked := time.Now()
	if h.Repeats && m.sharesClock(h) && m.c.Shared.WouldSetBack(h.Now, h.Synced) {
		conn.SetDeadline(time.Now().Add(m.c.OpenTimeout))
		if _, err := conn.Write(AppendJSON(nil, frameHello, hello{Again: true})); err != nil {
			return nil, stripAddrs(err)
		}
		if h, err = m.readHello(in); err != nil {
			return nil, err
		}
	}
	h.asked = asked
	return h, nil
}

// checkClock passes the time in a peer's hello to the local clocks, and returns an error if it is
// too far ahead.
func (m *Mesh) checkClock(h *hello) error {
	shared := m.sharesClock(h)
	if shared {
		m.c.Shared.Meet(h.Now, h.asked, h.Synced)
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

// ConfirmsClock reports whether the machine clock of some linked peer agrees with the SharedClock.
func (r *MemberList) ConfirmsClock() bool {
	return slices.ContainsFunc(r.Links(), func(l *Link) bool { return l.confirmsClock.Load() })
}

func (m *Mesh) beyondSkew(ms int64) bool { return m.c.MaxSkew > 0 && ms > m.c.MaxSkew.Milliseconds() }

// checkSkew returns a clockAheadError if a peer's time, ms, is more than MaxSkew ahead of the local
// time, now. what describes the time in the error message.
func (m *Mesh) checkSkew(what string, ms, now int64) error {
	by := ms - now
	if !m.beyondSkew(by) {
		return nil
	}
	m.counters.skewed.Add(1)
	return clockAheadError{fmt.Errorf("%s is %v "+aheadOf+", at most %v is allowed (MaxClockSkew): whatever it writes would win over all others; set both clocks by NTP, and restart a service that wrote while its clock was ahead",
		what, (time.Duration(by) * time.Millisecond).Round(time.Millisecond), m.c.MaxSkew)}
}

// VersionAhead returns an error if an element's version is more than MaxSkew in the future. The
// caller returns the error to close the link.
func (l *Link) VersionAhead(e *cache.Element, now int64) error {
	if l.m.sharesClock(&l.peerHello) {
		return nil
	}
	return l.m.checkSkew("the stamp of a change", max(e.Stamp.UnixMilli(), e.LifeBegan()), now)
}

// A clockAheadError refuses a peer whose clock is too far ahead. The peer is sent the reason,
// because it cannot detect the problem itself.
type clockAheadError struct{ error }

// aheadOf is the phrase by which a peer recognizes a clockAheadError in a goaway. It is part of the protocol.
const aheadOf = "ahead of this node's clock"

// ClockRefusal returns the reason why peers refuse this node's clock, if more members refuse it than are
// linked with it. Otherwise it returns "".
func (d *Dialer) ClockRefusal() (why string) {
	n := 0
	d.mu.Lock()
	for _, reason := range d.failures {
		if strings.Contains(reason, peerSaidPrefix) && strings.Contains(reason, aheadOf) {
			n, why = n+1, reason
		}
	}
	d.mu.Unlock()
	if n <= len(d.memberList.Linked()) {
		return ""
	}
	return why
}

// ClockAgreed reports whether some peer's hello was within MaxSkew of this node's clock, and this
// node's clock has not been stepped by more than MaxSkew since.
func (m *Mesh) ClockAgreed() bool {
	was := m.clockAgreedAt.Load()
	off := m.c.Now().UnixMilli() - m.Age().Milliseconds() - was
	return was != 0 && max(off, -off) <= m.c.MaxSkew.Milliseconds()
}

// estimateSkew returns how far a peer's clock is ahead, after a heartbeat with the given round trip.
// least is the peer's time in the heartbeat minus the local time at which the heartbeat was read.
//
// The true skew lies between least and least+trip. A short round trip is about symmetric, so the
// estimate is the middle. A long round trip is not: if this process was paused, the heartbeat has spent
// the whole pause in the socket. Such a heartbeat therefore changes the previous estimate only as far as
// it disproves that estimate.
func estimateSkew(previous, least, trip time.Duration) time.Duration {
	if trip <= MaxLateness {
		return least + trip/2
	}
	return min(max(previous, least), least+trip)
}
