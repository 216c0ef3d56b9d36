// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// noticeEnd gives the lease up when this host or another knows that the primary has ended.
func (m *Machine) noticeEnd() {
	knows := func(p peer) bool {
		return p.Over && p.View.Epoch() == m.View.Epoch() && m.View.Host(p.ID).Process == p.Process
	}
	informant := slices.IndexFunc(m.peers, knows)
	if informant >= 0 && !m.over {
		m.successor = m.peers[informant].Successor
	}
	if informant >= 0 || m.hasEnded(m.View.Host(m.View.Primary)) {
		m.endEpoch()
	}
}

// endEpoch allows for a primary that needed no promise, and so has given leases up to its end.
func (m *Machine) endEpoch() {
	if !m.over && len(m.View.Voters()) <= 2 {
		m.promised = m.now + padded(m.config.Lease)
	}
	if !m.over { // a primary that wakes amid an election and resigns may have split the vote
		m.retryAt = min(m.retryAt, m.now+m.config.Lease/8)
	}
	m.over = true
}

// isReleased reports whether no lease rests on a promise of this host.
func (m *Machine) isReleased() bool {
	if m.leads() {
		return false
	}
	mayRead := func(h Host) bool {
		p := m.peer(h.Process)
		gaveUp := h.Process == m.self.Process || (p != nil && p.Over && p.View.Epoch() == m.View.Epoch())
		return h.Current && h.ID != m.View.Primary && !gaveUp && !m.hasEnded(h)
	}
	return m.now >= max(m.promised, m.grantedUntil()) || (m.over && !slices.ContainsFunc(m.View.Hosts, mayRead))
}

// grantedUntil returns the end of the leases that this host has given as the primary.
func (m *Machine) grantedUntil() (end Time) {
	for i := range m.peers {
		end = max(end, m.peers[i].leasedUntil)
	}
	return end
}

// elect is the step towards the next primary.
func (m *Machine) elect(out *Output) {
	m.free = m.in.Idle && m.isReleased()
	quorum := m.free && !m.cannotVote() && m.counts(m.self, m.in.Moved) && m.View.hasMajority(m.isFree)
	if !quorum {
		m.quorumSince = m.now
	}
	if m.free && m.hasData() {
		p := m.fullerCopy()
		out.AwaitsTakeover = p != nil && !m.View.MayLead(p.Identity)
	}
	m.awaitDisks()
	m.reconcileCandidacy(quorum)
	switch {
	case m.takesOver():
		*out = Output{}
		m.install(m.ownView(true))
		if m.leads() {
			m.SplitBrain = nil
		}
	case len(m.View.Voters()) > 1 && m.hasBestCandidacy():
		if m.candidacy == toPropose && m.proposal.Epoch().First != m.View.Number+1 {
			m.proposal, m.retryAt, m.attempts = m.ownView(false), 0, 0 // earlier attempts were for another value
		}
		m.sealed = true
		out.After = m.latestTerm()
		m.campaign(out, m.proposal)
	}
}

func (m *Machine) isFree(h Host) bool {
	p := m.occupant(h.ID)
	return h.ID == m.Host || (m.canVote(h) && p.Free && m.counts(p.Identity, p.Moved))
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
	return m.nominee() != nil || (m.isEligible() && !m.awaitsFullerCopy() && !m.defersToSteadyCopy())
}

// nominee returns a current copy that cannot campaign for itself, unless one is there that can and stays.
func (m *Machine) nominee() (found *peer) {
	if (m.hasData() && !m.isLeaving()) || slices.ContainsFunc(m.View.Hosts, m.hasFinalLog) {
		return nil
	}
	for _, h := range m.View.Hosts {
		p := m.occupant(h.ID)
		switch {
		case !h.Current || p == nil || p.Stopping || !m.View.MayLead(h.Identity):
		case h.Votes && !p.CannotVote:
			return nil
		case p.Process == h.Process && m.agrees(p) && p.Free:
			found = cmp.Or(found, p)
		}
	}
	return found
}

// hasFinalLog reports whether a voter has caught up with a primary that has resigned. The disk of that primary has kept it
// from listing the voter as current.
func (m *Machine) hasFinalLog(h Host) bool {
	primary, position, stays := m.peer(m.View.Epoch().Process), m.position(), !m.isLeaving() && !m.in.Partial
	if h.Current || !h.Votes || !m.canVote(h) || !m.agrees(primary) || !primary.Over || !primary.Free || !primary.CannotVote {
		return false
	}
	if p := m.occupant(h.ID); p != nil {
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
		p := m.occupant(h.ID)
		switch {
		case !h.Current || h.ID == m.Host || m.passesOver(h.ID):
			return false
		case p != nil:
			return h.Votes && !p.CannotVote && m.compareData(p) > 0
		case h.Ephemeral:
			return m.isAsking()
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

// ownView returns the next view with this host, or a better copy, as the primary. No lease of the present one is left.
func (m *Machine) ownView(forced bool) *View {
	next := m.draftView()
	next.TakeoverAfter = m.config.TakeoverAfter
	if next.Host(m.Host).ID == 0 {
		next.Hosts = append(next.Hosts, Host{Identity: m.self})
	}
	for i := range next.Hosts {
		h := &next.Hosts[i]
		switch p := m.occupant(h.ID); {
		case h.ID == m.Host:
			h.Identity, h.Current = m.self, true
		case m.agrees(p) && !p.Stopping:
			h.Identity, h.Addrs, h.Current = p.Identity, p.addrs, h.Current && m.continues(p)
		default:
			h.Current = false
		}
	}
	primary := m.self
	e := Epoch{EpochID: EpochID{First: next.Number, Forced: forced}, Start: m.in.Position, Moved: forced && m.in.Moved}
	if better := cmp.Or(m.nominee(), m.fullerCopy()); m.agrees(better) && better.Free {
		primary, e.Start = better.Identity, better.Position
		for i := range next.Hosts {
			next.Hosts[i].Current = next.Hosts[i].ID == primary.ID
		}
	}
	e.Process, e.Lossy = primary.Process, !m.View.IsCurrent(primary.Process)
	m.assignVotes(next.withEpoch(primary.ID, e))
	return next
}

// continues reports whether a current copy stays one under this host.
func (m *Machine) continues(p *peer) bool {
	order := m.View.comparePositions(p.Position, m.position())
	if p.Witness || p.Position.Inexact || m.position().Inexact {
		return false
	}
	return order == 0 || (order < 0 && m.View.IsCurrent(p.Process))
}
