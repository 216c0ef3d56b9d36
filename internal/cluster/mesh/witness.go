// SPDX-License-Identifier: Apache-2.0

package mesh

import "time"

// Of a node and the peer that it excludes, the one with more other peers that keep up is the
// healthy one (evaluateExclusionLocked). But an idle peer keeps up however bad the link is. So while there is an
// exclusion, both ends put their other peers to the test that the excluded one has to pass.

// A linkEvidence is what a node knows of its link with a peer that it does not exclude.
type linkEvidence struct {
	pinged  time.Time
	waiting bool      // for the answer to that ping
	failed  time.Time // when an answer was last late
	broken  time.Time // when a link last ended without a goodbye
	sent    uint64    // the end of our log when the peer last had all of it
	sentAt  time.Time
}

// disputed reports whether this node excludes a linked peer, or is excluded by it.
func (p *Member) disputed() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.active != nil && (p.health.exclusion.cause != "" || p.health.in.Excluded != "")
}

// pingIfDisputedLocked pings a peer during a dispute, and notes late answers.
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

// isSoundLinkLocked reports whether the link with a peer shows that this node's host is healthy.
func (p *Member) isSoundLinkLocked(now time.Time) bool {
	w := &p.health.evidence
	sound := now.Sub(w.failed) >= probation && now.Sub(w.broken) >= repeatWindow
	return p.keepsUpLocked() && sound
}

// excludeInReturnLocked excludes a peer in return if both ends are equally well with others, and the peer
// lags too. A node that holds its clients back has no write that could find that out.
func (p *Member) excludeInReturnLocked(now time.Time, vouching int, logged uint64) {
	h, w := &p.health, &p.health.evidence
	if p.acked.Load() >= w.sent { // not caughtUpLocked: priority frames pass what clogs the link
		w.sent, w.sentAt = logged, now
	}
	tied := p.active != nil && h.in.Excluded != "" && vouching > 0 && vouching == h.in.Others
	if tied && h.exclusion.cause == "" && now.Sub(w.sentAt) > SettleTime {
		p.excludeLocked("changes take long in both directions", 0)
	}
}
