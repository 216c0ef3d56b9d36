// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// This file follows a failover on one voter:
//
//  1. The voter waits until its promise to the old primary has run out (promisesHaveEnded). If the primary
//     is known to have exited or resigned (detectEpochEnd), the wait is shorter.
//  2. Once a majority of the voters is free in that way, each voter that has all acknowledged writes
//     (isEligible) announces that it is a candidate.
//  3. The best-placed candidate builds a view in which it is the primary (electionView).
//  4. That candidate campaigns, and gets the view decided by a ballot (ballot.go).
//
// Each ballot is a separate Raft instance, so a term in this file is one attempt to win a ballot.
// Host.Current means that the view lists the host as in sync.

// detectEpochEnd checks whether this host or a listed peer knows that the primary has exited or
// resigned. If so, it marks the epoch as ended, and this host gives up its lease.
func (m *Machine) detectEpochEnd() {
	knows := func(p peer) bool {
		return p.Over && p.View.Epoch() == m.View.Epoch() && m.View.Host(p.ID).Process == p.Process
	}
	informant := slices.IndexFunc(m.peers, knows)
	if informant >= 0 && !m.epochEnded {
		m.successor = m.peers[informant].Successor
	}
	if informant >= 0 || m.hasEnded(m.View.Host(m.View.Primary)) {
		m.endEpoch()
	}
}

// endEpoch records that the primary has exited or resigned.
func (m *Machine) endEpoch() {
	// With at most two voters and no arbiter, the primary grants leases without asking the other
	// voter. It may have done so until just now, so wait a whole lease period.
	if !m.epochEnded && len(m.View.Voters()) <= 2 && !m.View.IsArbitrated() {
		m.holdOffUntil = m.now + withClockMargin(m.config.Lease)
	}
	// Retry soon, because a primary that woke up during an election and then resigned may have
	// split the vote.
	if !m.epochEnded {
		m.retryAt = min(m.retryAt, m.now+m.config.Lease/8)
	}
	m.epochEnded = true
}

// promisesHaveEnded reports whether this host can elect a new primary without invalidating another
// host's lease. That is the case in two situations:
//
//   - Its promise to the current primary, and any leases that it has granted itself, have expired.
//   - The primary has exited or resigned, and every in-sync replica has given up its lease.
func (m *Machine) promisesHaveEnded() bool {
	if m.leads() {
		return false
	}
	mayRead := func(h Host) bool {
		p := m.peer(h.Process)
		gaveUp := h.Process == m.self.Process || (p != nil && p.Over && p.View.Epoch() == m.View.Epoch())
		return h.Current && h.ID != m.View.Primary && !gaveUp && !m.hasEnded(h)
	}
	return m.now >= max(m.supportEnd(), m.grantedUntil()) || (m.epochEnded && !slices.ContainsFunc(m.View.Hosts, mayRead))
}

// grantedUntil returns when the last lease expires that this host has granted as the primary.
func (m *Machine) grantedUntil() (end Time) {
	for i := range m.peers {
		end = max(end, m.peers[i].leasedUntil)
	}
	return end
}

// stepElection is the part of a step that works toward a new primary, by a takeover, a campaign
// or a claim of the arbiter's token.
func (m *Machine) stepElection(out *Output) {
	// A host may take part in an election only if its log can no longer change, and its promise to
	// support the current primary has expired.
	m.free = m.in.Idle && m.promisesHaveEnded()
	quorum := m.free && !m.cannotVote() && m.holdsVote(m.self, m.in.Moved) && m.View.hasMajority(m.isFree)
	if !quorum {
		m.quorumSince = m.now
	}
	m.awaitDisks()
	m.reconcileCandidacy(quorum)
	switch {
	case m.takesOver():
		*out = Output{}
		m.installOwn(m.electionView(true))
		if m.leads() {
			m.Discard, m.onlyHandsOver = nil, false
		}
	case len(m.View.Voters()) > 1 && m.hasBestCandidacy():
		if m.candidacy == toPropose && m.proposal.Epoch().First != m.View.Number+1 {
			// The earlier attempts were for another proposal, so forget their backoff. Keep yielding to
			// another host's campaign, which a new term would interrupt just before it ends.
			m.proposal, m.retryAt, m.attempts = m.electionView(false), m.yieldUntil, 0
		}
		m.sealed = true
		out.After = m.latestTerm()
		m.campaign(out, m.proposal)
	case m.replicaClaimIsDue():
		m.claimAsReplica(out)
	}
}

// isFree reports whether a voter is ready to elect a new primary. It is always true for this host,
// which the caller checks separately.
func (m *Machine) isFree(h Host) bool {
	p := m.runningPeer(h.ID)
	return h.ID == m.Host || (m.canVote(h) && p.Free && m.holdsVote(p.Identity, p.Moved))
}

// hasData reports whether this host holds usable data, and the view lists it as in sync, possibly
// with an earlier process.
func (m *Machine) hasData() bool {
	return m.View.Host(m.Host).Current && !m.self.Witness && !m.in.Partial && !m.in.Damaged && m.Discard == nil
}

// isCandidate reports whether this host could propose a primary. A primary that has resigned
// because of bad links first lets another host try.
func (m *Machine) isCandidate() bool {
	if (m.hasBadLinks() || m.yielded) && m.now-m.quorumSince < 2*m.config.Lease {
		return false
	}
	return m.nominee() != nil || (m.isEligible() && !m.awaitsPeerWithMoreWrites() && !m.defersToSteadyPeer())
}

// nominee returns an in-sync host that this host should propose as the primary, because that host
// has no vote or cannot store one, and so cannot campaign. It returns nil if this host or another
// suitable host can campaign for itself.
func (m *Machine) nominee() (found *peer) {
	if (m.hasData() && !m.isLeaving()) || slices.ContainsFunc(m.View.Hosts, m.hasFinalLog) {
		return nil
	}
	for _, h := range m.View.Hosts {
		p := m.runningPeer(h.ID)
		switch {
		case !h.Current || p == nil || p.Stopping || !m.View.MayLead(h.Identity):
		case h.Votes && !p.CannotVote:
			return nil
		case p.Process == h.Process && m.sharesView(p) && p.Free:
			found = cmp.Or(found, p)
		}
	}
	return cmp.Or(found, m.heirOfDamagedHost())
}

// hasFinalLog reports whether a voter that is not listed as in sync has the entire log of a primary
// that has resigned, and so has every acknowledged write. This happens when a failing disk kept the
// primary from storing the view that would have listed the voter. It also happens when the primary
// has dropped a healthy replica before it could tell that its own links were at fault.
//
// The primary need not be responsive. Its log can no longer change in this view, so its last
// heartbeat stays valid.
func (m *Machine) hasFinalLog(h Host) bool {
	primary, position, stays := m.peer(m.View.Epoch().Process), m.position(), !m.isLeaving() && !m.in.Partial
	hasResigned := primary != nil && primary.View.ID() == m.View.ID() && primary.Over && primary.Free
	if h.Current || !h.Votes || !m.canVote(h) || !hasResigned {
		return false
	}
	if p := m.runningPeer(h.ID); p != nil {
		position, stays = p.Position, !p.Stopping
	}
	return stays && !position.Inexact && m.View.comparePositions(position, primary.Position) == 0
}

// isEligible reports whether this host has all acknowledged writes, or as many as can still be
// recovered.
func (m *Machine) isEligible() bool {
	if !m.hasData() || m.View.IsInSync(m.self.Process) {
		return m.hasData() || m.hasFinalLog(m.View.Host(m.Host))
	}
	// This host has restarted, so its files may lack the last writes. It is eligible unless another
	// in-sync host has more data, or is missing and still worth waiting for.
	return !slices.ContainsFunc(m.View.Hosts, func(h Host) bool {
		p := m.runningPeer(h.ID)
		switch {
		case !h.Current || h.ID == m.Host || m.skipsForBadLinks(h.ID):
			return false
		case p != nil:
			return h.Votes && !p.CannotVote && m.compareData(p) > 0
		case h.Ephemeral:
			return m.awaitsFirstAnswers()
		}
		return m.silence(h.ID) < m.config.MaxRestartWait
	})
}

// compareData returns a positive number if a peer has better data than this host. A process that
// the view lists as in sync beats one that has restarted; otherwise the longer log wins.
func (m *Machine) compareData(p *peer) int {
	v := m.View
	return cmp.Or(prefer(v.IsInSync(p.Process), v.IsInSync(m.self.Process)), v.comparePositions(p.Position, m.position()))
}

// outranks reports whether a peer would be a better primary than this host. Data is compared first,
// because a replica with a longer log than the new primary would need a full sync.
func (m *Machine) outranks(p *peer) bool {
	v := m.View
	return cmp.Or(
		m.compareData(p),
		prefer(m.isLeaving(), p.Stopping),
		prefer(p.ID == m.successor, m.Host == m.successor),
		prefer(p.Preferred, m.in.Preferred),
		prefer(m.self.Ephemeral, p.Ephemeral),
		cmp.Compare(v.seniority(p.ID), v.seniority(m.Host)),
		cmp.Compare(m.self.Process, p.Process),
	) > 0
}

// seniority ranks the hosts by their order in the list. The first host has the highest value, and
// an unlisted host has 0.
func (v *View) seniority(id HostID) int {
	i := slices.IndexFunc(v.Hosts, func(h Host) bool { return h.ID == id })
	if i < 0 {
		return 0
	}
	return len(v.Hosts) - i
}

// electionView returns the next view with a new primary: this host, or a peer with better data.
// forced is true for a takeover. The view assumes that all leases of the current view have expired.
func (m *Machine) electionView(forced bool) *View {
	next := m.draftView()
	if forced && m.in.Takeover {
		m.dismissMissingHosts(next)
	}
	if next.Host(m.Host).ID == 0 {
		next.Hosts = append(next.Hosts, Host{Identity: m.self})
	}
	// Update each host's entry to its running process. A replica stays in sync only if it can
	// continue from this host's log.
	for i := range next.Hosts {
		h := &next.Hosts[i]
		switch p := m.runningPeer(h.ID); {
		case h.ID == m.Host:
			h.Identity, h.Current = m.self, true
		case m.sharesView(p) && !p.Stopping:
			h.Identity, h.Addrs, h.Current = p.Identity, p.addrs, h.Current && m.staysInSyncAfterElection(p)
		default:
			h.Current = false
		}
	}
	primary := m.self
	e := Epoch{EpochID: EpochID{First: next.Number, Forced: forced}, Start: m.in.Position}
	// If a peer becomes the primary instead, it starts as the only in-sync host.
	if better := cmp.Or(m.nominee(), m.peerWithMoreWrites()); m.sharesView(better) && better.Free {
		primary, e.Start = better.Identity, better.Position
		for i := range next.Hosts {
			next.Hosts[i].Current = next.Hosts[i].ID == primary.ID
		}
	}
	e.Process, e.Lossy = primary.Process, !m.View.IsInSync(primary.Process)
	m.assignVotes(next.withEpoch(primary.ID, e))
	return next
}

// staysInSyncAfterElection reports whether an in-sync peer remains in sync if this host becomes the
// primary. A peer with a shorter log does so only if it has not restarted, since it then still has
// every acknowledged write.
func (m *Machine) staysInSyncAfterElection(p *peer) bool {
	order := m.View.comparePositions(p.Position, m.position())
	if p.Witness || p.Position.Inexact || m.position().Inexact {
		return false
	}
	return order == 0 || (order < 0 && m.View.IsInSync(p.Process))
}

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
	// The previous attempt has not been sent yet, usually because its vote is not on disk. Give it
	// more time.
	if m.HoldsVotes() && m.retryAt != 0 {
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
