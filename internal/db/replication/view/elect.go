// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// detectEpochEnd gives the lease up when this host or another knows that the primary has ended.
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

// endEpoch allows for a primary that needed no promise, and so has given leases up to its end.
func (m *Machine) endEpoch() {
	if !m.epochEnded && len(m.View.Voters()) <= 2 {
		m.promisedUntil = m.now + withClockMargin(m.config.Lease)
	}
	if !m.epochEnded { // a primary that wakes amid an election and resigns may have split the vote
		m.retryAt = min(m.retryAt, m.now+m.config.Lease/8)
	}
	m.epochEnded = true
}

// promisesHaveEnded reports whether no lease rests on a promise of this host.
func (m *Machine) promisesHaveEnded() bool {
	if m.leads() {
		return false
	}
	mayRead := func(h Host) bool {
		p := m.peer(h.Process)
		gaveUp := h.Process == m.self.Process || (p != nil && p.Over && p.View.Epoch() == m.View.Epoch())
		return h.Current && h.ID != m.View.Primary && !gaveUp && !m.hasEnded(h)
	}
	return m.now >= max(m.promisedUntil, m.grantedUntil()) || (m.epochEnded && !slices.ContainsFunc(m.View.Hosts, mayRead))
}

// grantedUntil returns the end of the leases that this host has given as the primary.
func (m *Machine) grantedUntil() (end Time) {
	for i := range m.peers {
		end = max(end, m.peers[i].leasedUntil)
	}
	return end
}

// stepElection is the step towards the next primary.
func (m *Machine) stepElection(out *Output) {
	m.free = m.in.Idle && m.promisesHaveEnded()
	quorum := m.free && !m.cannotVote() && m.holdsVote(m.self, m.in.Moved) && m.View.hasMajority(m.isFree)
	if !quorum {
		m.quorumSince = m.now
	}
	if m.free && m.hasData() {
		p := m.peerWithMoreWrites()
		out.AwaitsTakeover = p != nil && !m.View.MayLead(p.Identity)
	}
	m.awaitDisks()
	m.reconcileCandidacy(quorum)
	switch {
	case m.takesOver():
		*out = Output{}
		m.install(m.electionView(true))
		if m.leads() {
			m.SplitBrain = nil
		}
	case len(m.View.Voters()) > 1 && m.hasBestCandidacy():
		if m.candidacy == toPropose && m.proposal.Epoch().First != m.View.Number+1 {
			m.proposal, m.retryAt, m.attempts = m.electionView(false), 0, 0 // earlier attempts were for another value
		}
		m.sealed = true
		out.After = m.latestTerm()
		m.campaign(out, m.proposal)
	}
}

func (m *Machine) isFree(h Host) bool {
	p := m.runningPeer(h.ID)
	return h.ID == m.Host || (m.canVote(h) && p.Free && m.holdsVote(p.Identity, p.Moved))
}

// hasData reports whether the view lists this host as current, perhaps with an earlier process.
func (m *Machine) hasData() bool {
	return m.View.Host(m.Host).Current && !m.self.Witness && !m.in.Partial && m.SplitBrain == nil
}

// isCandidate reports whether this host could propose a primary. One that has resigned with bad links first lets
// another try.
func (m *Machine) isCandidate() bool {
	if m.hasBadLinks() && m.now-m.quorumSince < 2*m.config.Lease {
		return false
	}
	return m.nominee() != nil || (m.isEligible() && !m.awaitsPeerWithMoreWrites() && !m.defersToSteadyPeer())
}

// nominee returns a current copy that cannot campaign for itself, unless one is there that can and stays.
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
	return found
}

// hasFinalLog reports whether a voter has caught up with a primary that has resigned. The disk of that primary has kept it
// from listing the voter as current.
func (m *Machine) hasFinalLog(h Host) bool {
	primary, position, stays := m.peer(m.View.Epoch().Process), m.position(), !m.isLeaving() && !m.in.Partial
	if h.Current || !h.Votes || !m.canVote(h) || !m.sharesView(primary) || !primary.Over || !primary.Free || !primary.CannotVote {
		return false
	}
	if p := m.runningPeer(h.ID); p != nil {
		position, stays = p.Position, !p.Stopping
	}
	return stays && !position.Inexact && m.View.comparePositions(position, primary.Position) == 0
}

// isEligible reports whether this host has all answered writes, or as many as can still be had.
func (m *Machine) isEligible() bool {
	if !m.hasData() || m.View.IsCurrent(m.self.Process) {
		return m.hasData() || m.hasFinalLog(m.View.Host(m.Host))
	}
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

// compareData is positive if a peer is surer to have all answered writes, or has the longer log.
func (m *Machine) compareData(p *peer) int {
	v := m.View
	return cmp.Or(prefer(v.IsCurrent(p.Process), v.IsCurrent(m.self.Process)), v.comparePositions(p.Position, m.position()))
}

// outranks reports whether a peer would be the better primary. With the longest log no copy needs a refill.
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

// seniority is largest for the first host of the list.
func (v *View) seniority(id HostID) int {
	i := slices.IndexFunc(v.Hosts, func(h Host) bool { return h.ID == id })
	if i < 0 {
		return 0
	}
	return len(v.Hosts) - i
}

// electionView returns the next view with this host, or a better copy, as the primary. No lease of the present one is left.
func (m *Machine) electionView(forced bool) *View {
	next := m.draftView()
	next.TakeoverAfter = m.config.TakeoverAfter
	if next.Host(m.Host).ID == 0 {
		next.Hosts = append(next.Hosts, Host{Identity: m.self})
	}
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
	e := Epoch{EpochID: EpochID{First: next.Number, Forced: forced}, Start: m.in.Position, Moved: forced && m.in.Moved}
	if better := cmp.Or(m.nominee(), m.peerWithMoreWrites()); m.sharesView(better) && better.Free {
		primary, e.Start = better.Identity, better.Position
		for i := range next.Hosts {
			next.Hosts[i].Current = next.Hosts[i].ID == primary.ID
		}
	}
	e.Process, e.Lossy = primary.Process, !m.View.IsCurrent(primary.Process)
	m.assignVotes(next.withEpoch(primary.ID, e))
	return next
}

// staysInSyncAfterElection reports whether a current copy stays one under this host.
func (m *Machine) staysInSyncAfterElection(p *peer) bool {
	order := m.View.comparePositions(p.Position, m.position())
	if p.Witness || p.Position.Inexact || m.position().Inexact {
		return false
	}
	return order == 0 || (order < 0 && m.View.IsCurrent(p.Process))
}
