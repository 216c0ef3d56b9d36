// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"time"
)

// Concurrent campaigns split the vote, and a campaign with an outdated Raft log always fails. So
// each voter announces its Raft log position and whether it wants to campaign, and only the
// best-placed voter does. That voter's links may lose the ballot messages, so after one lease
// period the other voters start to campaign too, one after another.

// A candidacy is the reason why a voter that could win the ballot would campaign.
type candidacy int

const (
	noCandidacy candidacy = iota
	// toComplete means that the voter has no view of its own to propose, but has already voted in
	// this ballot. If it wins, it either decides the proposal that is already in its Raft log, or
	// replicates that log so that another voter can win.
	toComplete
	// toPropose means that the voter is a candidate, and can propose the next view.
	toPropose
)

// reconcileCandidacy decides whether this host wants to campaign, and why. quorum is true if a
// majority that includes this host is ready to elect a new primary.
func (m *Machine) reconcileCandidacy(quorum bool) {
	votesFor := func(h Host) bool {
		return m.isFree(h) && (h.ID == m.Host || m.runningPeer(h.ID).Ballot.CompareLogs(m.in.Ballot) <= 0)
	}
	next := noCandidacy
	switch {
	case !quorum || !m.View.hasMajority(votesFor):
	case m.isCandidate():
		next = toPropose
	case m.Voted && m.hasLogToShare():
		next = toComplete
	}
	if next != m.candidacy {
		m.candidacy, m.candidacySince = next, m.now
	}
}

// hasLogToShare reports whether a campaign without a proposal of its own would achieve anything. It
// would if this host's Raft log contains an earlier proposal, or if another voter's log is behind.
// Otherwise it would only disturb another host's campaign.
func (m *Machine) hasLogToShare() bool {
	lags := func(h Host) bool {
		return h.Votes && h.ID != m.Host && m.isFree(h) && m.runningPeer(h.ID).Ballot.CompareLogs(m.in.Ballot) < 0
	}
	return m.in.Ballot.HasValue || slices.ContainsFunc(m.View.Hosts, lags)
}

// hasBestCandidacy reports whether this host should campaign now. It first waits briefly, in case a
// better candidate has not announced itself yet.
func (m *Machine) hasBestCandidacy() bool {
	waited := m.now - m.candidacySince
	patient := waited < m.config.Lease/8
	precedes := func(h Host) bool {
		p := m.runningPeer(h.ID)
		switch {
		case p == nil || !h.Votes:
			return false
		case m.candidacy == toComplete:
			senior := m.View.seniority(h.ID) > m.View.seniority(m.Host)
			return patient || p.Able || (p.Completes && senior)
		case patient && !m.sealed && p.Sealed && m.sharesView(p):
			// The peer has voted in an election that this host has missed, such as an old primary that has just
			// returned. A new term would interrupt that election, which may be about to end.
			return true
		}
		return h.Current && ((patient && !p.Free) || (m.outranks(p) && (patient || p.Able)))
	}
	// If other voters take precedence, give them one lease period, plus an eighth for each further
	// voter ahead.
	before := m.View.countHosts(precedes)
	turn := m.config.Lease + m.config.Lease/8*time.Duration(before-1)
	return m.candidacy != noCandidacy && (before == 0 || waited >= turn)
}

// Vote reports whether a received Raft message may be passed to the ballot, and records that this
// host has voted. ballotView is the view whose successor is being decided. request is true if the
// sender is campaigning, and false for a response.
func (m *Machine) Vote(now Time, from Process, ballotView ID, request bool) (allowed bool) {
	m.advance(now)
	p := m.peer(from)
	if p == nil || ballotView != m.View.ID() || !m.holdsVote(p.Identity, p.Moved) || !m.holdsVote(m.self, m.in.Moved) {
		return false
	}
	switch {
	case m.isStoringDecision(), m.Diverged:
		return false
	case !request:
		// The ballot is making progress, so postpone the retry that would interrupt it.
		m.retryAt = max(m.retryAt, now+m.config.Lease/4)
		return m.Voted
	case m.cannotVote():
		return false
	// The primary's own campaign keeps the primary, so no lease has to expire first.
	case from == m.View.Epoch().Process && !p.Over && !m.epochEnded:
	case m.free && m.promisesHaveEnded():
		// Any other campaign may replace the primary, so this host stops following the current one.
		m.sealed = true
		m.yieldUntil = now + m.config.Lease/8
		m.retryAt = max(m.retryAt, m.yieldUntil)
	default:
		return false
	}
	m.Voted = true
	return true
}

// awaitDisks postpones the next campaign while the ballot needs a voter that is still writing its
// vote to disk.
func (m *Machine) awaitDisks() {
	isPrompt := func(h Host) bool {
		if h.ID == m.Host {
			return !m.Abstains()
		}
		// If the primary itself is campaigning, any voter can take part. Only the election of a new
		// primary requires voters that no longer support the old one.
		takesPart := m.isFree(h) || (!m.free && m.canVote(h))
		return takesPart && !m.runningPeer(h.ID).Storing
	}
	storing := m.Abstains() || slices.ContainsFunc(m.peers, func(p peer) bool { return m.sharesView(&p) && p.Storing })
	if storing && m.retryAt != 0 && !m.View.hasMajority(isPrompt) {
		place := slices.Index(m.View.Voters(), m.Host)
		m.retryAt = max(m.retryAt, m.now+m.config.Lease/4*time.Duration(2+place))
	}
}

// campaign sets out.Campaign if a campaign is due. Retries back off at a different rate on each
// host, so that one campaign eventually runs undisturbed. The rates differ by at least a heartbeat
// interval, because Step may be called that rarely, and a smaller difference would have no effect.
func (m *Machine) campaign(out *Output, proposal *View) {
	// The previous attempt has not been sent yet, because its vote is not on disk. Give it more
	// time.
	if m.Abstains() && m.retryAt != 0 {
		m.retryAt = max(m.retryAt, m.now+m.config.Lease/4)
	}
	if m.now < m.retryAt {
		return
	}
	m.attempts++
	place := slices.Index(m.View.Voters(), m.Host)
	eighths := min(m.attempts+1, 8) + place*min(m.attempts, 2)
	m.retryAt = m.now + m.config.Lease/8*time.Duration(eighths)
	m.Voted = true
	out.Campaign, out.Proposal = true, proposal
}

// latestTerm returns the highest Raft term that the other voters have announced. A primary does not
// use it for its own campaigns, since a higher term would interrupt an election that is nearly
// over.
func (m *Machine) latestTerm() (term uint64) {
	for i := range m.peers {
		if p := &m.peers[i]; m.sharesView(p) {
			term = max(term, p.Ballot.Term)
		}
	}
	return term
}

// isOutvoted reports whether so many voters have announced a newer Raft log that this host cannot
// win.
func (m *Machine) isOutvoted() bool {
	return !m.View.hasMajority(func(h Host) bool {
		p := m.runningPeer(h.ID)
		return !m.sharesView(p) || p.Ballot.CompareLogs(m.in.Ballot) <= 0
	})
}
