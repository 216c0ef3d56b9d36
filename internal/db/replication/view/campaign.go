// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"time"
)

// Concurrent campaigns split the vote, and a campaign with an outdated ballot log always fails. So heartbeats carry each
// voter's log position and claim, and only the voter with the best claim campaigns. The others start in turn after one
// lease, because its links may lose the messages of the ballot.

// A candidacy is the reason of a voter to campaign, if it can win.
type candidacy int

const (
	noCandidacy candidacy = iota
	// toComplete is that of a voter that only has its part of the ballot. A win decides the value in its log, or else
	// gives a candidate that log.
	toComplete
	// toPropose is that of a candidate.
	toPropose
)

// reconcileCandidacy is given whether a majority with this host is free to elect.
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

// hasLogToShare reports whether a win without a proposal would change anything. Else the campaign only disturbs a candidate's.
func (m *Machine) hasLogToShare() bool {
	lags := func(h Host) bool {
		return h.Votes && h.ID != m.Host && m.isFree(h) && m.runningPeer(h.ID).Ballot.CompareLogs(m.in.Ballot) < 0
	}
	return m.in.Ballot.HasValue || slices.ContainsFunc(m.View.Hosts, lags)
}

// hasBestCandidacy reports whether this host is to campaign. It waits briefly for claims that are yet to be announced.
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
	before := m.View.countHosts(precedes)
	turn := m.config.Lease + m.config.Lease/8*time.Duration(before-1)
	return m.candidacy != noCandidacy && (before == 0 || waited >= turn)
}

// Vote reports whether a message of the ballot may be passed to it. request says that the sender campaigns.
func (m *Machine) Vote(now Time, from Process, of ID, request bool) (allowed bool) {
	m.advance(now)
	p := m.peer(from)
	if p == nil || of != m.View.ID() || !m.holdsVote(p.Identity, p.Moved) || !m.holdsVote(m.self, m.in.Moved) {
		return false
	}
	switch {
	case !request:
		m.retryAt = max(m.retryAt, now+m.config.Lease/4) // a ballot that gets on is not interrupted
		return m.Voted
	case m.cannotVote():
		return false
	case from == m.View.Epoch().Process && !p.Over && !m.epochEnded: // its campaign can only keep the primary, so no lease has to end
	case m.free && m.promisesHaveEnded():
		m.sealed = true
		m.retryAt = max(m.retryAt, now+m.config.Lease/8)
	default:
		return false
	}
	m.Voted = true
	return true
}

// awaitDisks puts the next campaign off while the ballot needs a voter that is storing its part.
func (m *Machine) awaitDisks() {
	isPrompt := func(h Host) bool {
		if h.ID == m.Host {
			return !m.Abstains()
		}
		takesPart := m.isFree(h) || (!m.free && m.canVote(h)) // a ballot that keeps the primary needs no free voters
		return takesPart && !m.runningPeer(h.ID).Storing
	}
	storing := m.Abstains() || slices.ContainsFunc(m.peers, func(p peer) bool { return m.sharesView(&p) && p.Storing })
	if storing && m.retryAt != 0 && !m.View.hasMajority(isPrompt) {
		place := slices.Index(m.View.Voters(), m.Host)
		m.retryAt = max(m.retryAt, m.now+m.config.Lease/4*time.Duration(2+place))
	}
}

// campaign repeats a ballot ever more slowly, and at another pace on each host, so that one gets through.
// The paces come to differ by a heartbeat: steps may be that far apart, and would round a smaller difference away.
func (m *Machine) campaign(out *Output, proposal *View) {
	if m.Abstains() && m.retryAt != 0 { // the last attempt has not left this host yet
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

// latestTerm returns that of the other voters. A primary does not campaign beyond it, since that would interrupt an
// election that is nearly over.
func (m *Machine) latestTerm() (term uint64) {
	for i := range m.peers {
		if p := &m.peers[i]; m.sharesView(p) {
			term = max(term, p.Ballot.Term)
		}
	}
	return term
}

// isOutvoted reports whether too many voters have announced a later log for this host to win.
func (m *Machine) isOutvoted() bool {
	return !m.View.hasMajority(func(h Host) bool {
		p := m.runningPeer(h.ID)
		return !m.sharesView(p) || p.Ballot.CompareLogs(m.in.Ballot) <= 0
	})
}
