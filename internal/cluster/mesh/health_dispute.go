// SPDX-License-Identifier: Apache-2.0

package mesh

import "time"

// When a node excludes a peer for being slow, either of the two may be the unhealthy one. The side
// that has more other peers keeping up with it is considered healthy (evaluateExclusionLocked). But
// without traffic, a peer appears to keep up however bad its link is. So during an exclusion, both
// sides ping their other peers, and count only those that answer in time.

// linkEvidence records how well the link with a peer has been working. When this node and another
// peer blame each other for lag, a working link is evidence that this node is healthy.
type linkEvidence struct {
	pinged  time.Time
	waiting bool      // the last ping is still unanswered
	failed  time.Time // when an answer was last late
	broken  time.Time // when a link last ended without a goodbye
	// the end of our log at sentAt; the next position that the peer must acknowledge
	sent   uint64
	sentAt time.Time
}

// disputed reports whether this node excludes a linked peer, or is excluded by it.
func (p *Member) disputed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active != nil && (p.health.exclusion.cause != "" || p.health.in.Excluded != "")
}

// pingIfDisputedLocked pings this peer, and records late answers, while an exclusion is in effect
// between this node and any peer. A peer that is itself excluded is probed by
// reconcileExclusionLocked instead.
func (p *Member) pingIfDisputedLocked(now time.Time, disputed bool) {
	w, x := &p.health.evidence, &p.health.exclusion
	if !disputed || p.active == nil || x.cause != "" {
		w.waiting = false
		return
	}
	if w.waiting && now.Sub(w.pinged) > time.Duration(p.m.supervisor.ackTimeout.Load()) {
		w.failed = now
	}
	w.waiting = w.waiting && p.health.in.Pong < x.ping
	if !w.waiting && now.Sub(w.pinged) >= reconcileInterval {
		x.ping++
		w.pinged, w.waiting = now, true
	}
}

// isSoundLinkLocked reports whether the peer keeps up, and its link has had no recent late answer
// or break. Such a link is evidence that this node's host is healthy.
func (p *Member) isSoundLinkLocked(now time.Time) bool {
	w := &p.health.evidence
	sound := now.Sub(w.failed) >= probation && now.Sub(w.broken) >= repeatWindow
	return p.keepsUpLocked() && sound
}

// excludeInReturnLocked excludes a peer that has excluded this node, if both have equally many
// healthy peers and the peer lags too. Normally a write that times out would detect the lag, but an
// excluded node blocks its clients and so makes no writes. healthyPeers is this node's count.
func (p *Member) excludeInReturnLocked(now time.Time, healthyPeers int, logged uint64) {
	h, w := &p.health, &p.health.evidence
	// Use only the acknowledgements in log order. caughtUpLocked also accepts those of priority
	// frames, which overtake the backlog and would hide a congested link.
	if p.acked.Load() >= w.sent {
		w.sent, w.sentAt = logged, now
	}
	tied := p.active != nil && h.in.Excluded != "" && healthyPeers > 0 && healthyPeers == h.in.Others
	if tied && h.exclusion.cause == "" && now.Sub(w.sentAt) > SettleTime {
		p.excludeLocked("changes are slow in both directions", 0)
	}
}
