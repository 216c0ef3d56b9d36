// SPDX-License-Identifier: Apache-2.0

package mesh

import "time"

// When a node excludes a peer, the two dispute which of them is unhealthy. The side with more other
// peers that keep up is considered healthy (evaluateExclusionLocked). But an idle peer keeps up
// however bad its link is. So during an exclusion, both sides ping their other peers, which must
// answer in time just like the excluded peer.

// linkEvidence records how well the link with a peer has been working, for use in disputes with
// other peers.
type linkEvidence struct {
	pinged  time.Time
	waiting bool      // the ping sent at pinged is still unanswered
	failed  time.Time // when an answer was last late
	broken  time.Time // when a link last ended without a goodbye
	sent    uint64    // the end of our log at sentAt, when the peer had last caught up
	sentAt  time.Time
}

// disputed reports whether this node excludes a linked peer, or is excluded by it.
func (p *Member) disputed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active != nil && (p.health.exclusion.cause != "" || p.health.in.Excluded != "")
}

// pingIfDisputedLocked pings a peer that is not excluded while this node is in a dispute, and
// records late answers.
func (p *Member) pingIfDisputedLocked(now time.Time, disputed bool) {
	w, x := &p.health.evidence, &p.health.exclusion
	if !disputed || p.active == nil || x.cause != "" || p.lastHello.Version < HealthVersion {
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
// healthy peers and the peer lags too. Normally a write would detect the lag, but a node that
// blocks its clients makes no writes. vouching is this node's number of healthy peers.
func (p *Member) excludeInReturnLocked(now time.Time, vouching int, logged uint64) {
	h, w := &p.health, &p.health.evidence
	// Do not use caughtUpLocked here, because priority frames overtake the data that congests the
	// link.
	if p.acked.Load() >= w.sent {
		w.sent, w.sentAt = logged, now
	}
	tied := p.active != nil && h.in.Excluded != "" && vouching > 0 && vouching == h.in.Others
	if tied && h.exclusion.cause == "" && now.Sub(w.sentAt) > SettleTime {
		p.excludeLocked("changes take long in both directions", 0)
	}
}
