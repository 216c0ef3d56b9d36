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
	if m.hasEnded(m.View.Host(m.View.Primary)) || slices.ContainsFunc(m.peers, knows) {
		m.endEpoch()
	}
}

// endEpoch allows for a primary that needed no promise, and so has given leases up to its end.
func (m *Machine) endEpoch() {
	if !m.over && len(m.View.Voters()) <= 2 {
		m.promised = m.now + padded(m.config.Lease)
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
	quorum := m.free && !m.Abstains() && m.counts(m.self, m.in.Moved) && m.View.hasMajority(m.isFree)
	if quorum && m.isEligible() && !m.awaitsFullerCopy() {
		m.ableSince = cmp.Or(m.ableSince, m.now)
	} else {
		m.ableSince = 0
	}
	switch {
	case m.takesOver():
		*out = Output{}
		m.install(m.ownView(true))
		m.Fork = nil
	case !quorum || len(m.View.Voters()) == 1:
	case m.ableSince != 0 && m.isBest():
		if m.proposal.Epoch().First != m.View.Number+1 {
			m.proposal, m.retryAt, m.attempts = m.ownView(false), 0, 0 // a candidate repeats sooner than the other voters
		}
		m.sealed = true
		m.campaign(out)
	case m.Voted && m.retryAt == 0: // its part of the ballot may keep the candidate from winning
		m.retryAt, m.attempts = m.now+m.config.Lease/4, 4
	case m.Voted:
		m.sealed = true
		m.campaign(out)
	}
}

func (m *Machine) isFree(h Host) bool {
	p := m.occupant(h.ID)
	return h.ID == m.Host || (m.agrees(p) && p.Free && m.counts(p.Identity, p.Moved))
}

// hasData reports whether the view lists this host as current, perhaps with an earlier process.
func (m *Machine) hasData() bool {
	return m.View.Host(m.Host).Current && !m.self.Witness && !m.in.Partial && m.Fork == nil
}

// isEligible reports whether this host has all answered writes, or as many as can still be had.
func (m *Machine) isEligible() bool {
	if !m.hasData() || m.View.IsCurrent(m.self.Process) {
		return m.hasData()
	}
	return !slices.ContainsFunc(m.View.Hosts, func(h Host) bool {
		p := m.occupant(h.ID)
		switch {
		case !h.Current || h.ID == m.Host:
			return false
		case p != nil:
			return h.Votes && m.outranks(p)
		case h.Ephemeral:
			return m.isAsking()
		}
		return m.silence(h.ID) < m.config.Patience
	})
}

// outranks reports whether a peer would be the better primary. With the longest log no copy needs a refill.
func (m *Machine) outranks(p *peer) bool {
	v := m.View
	return cmp.Or(
		prefer(v.IsCurrent(p.Process), v.IsCurrent(m.self.Process)),
		v.comparePositions(p.Position, m.position()),
		prefer(m.isLeaving(), p.Stopping),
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

// isBest reports whether this host is to campaign. It waits briefly for those that are not yet free.
func (m *Machine) isBest() bool {
	patient := m.now-m.ableSince < m.config.Lease/8
	return !slices.ContainsFunc(m.View.Hosts, func(h Host) bool {
		p := m.occupant(h.ID)
		if p == nil || !h.Current || !h.Votes {
			return false
		}
		return (patient && !p.Free) || (m.outranks(p) && (patient || p.Able))
	})
}

// takesOver reports whether this host becomes the primary without a ballot.
func (m *Machine) takesOver() bool {
	switch {
	case m.self.Witness || !m.in.Idle || (m.in.Partial && !m.self.Ephemeral) || m.occupant(m.Host) != nil:
		return false
	case m.in.Takeover:
		return true
	case !m.free, m.awaitsFullerCopy():
		return false
	case m.isStranded():
		return true
	case !m.hasData():
		return false
	}
	other, found := m.partner()
	switch {
	case !found:
		return len(m.View.Voters()) == 1 && m.View.Primary == m.Host && !m.isAsking() && m.now-m.awake >= m.config.Discovery
	case m.heir && !m.Voted && m.View.IsCurrent(m.self.Process):
		return true
	}
	wait := padded(max(m.View.TakeoverAfter, m.config.TakeoverAfter))
	return m.View.IsPair() && !m.in.Moved && min(m.silence(other.ID), m.now-m.installed) >= wait
}

// isStranded reports whether a ballot needs ephemeral hosts that will not come back, and no host here has more.
func (m *Machine) isStranded() bool {
	v := m.View
	candidate := func(h Host) bool { return h.Current && h.Votes && m.isPresent(h) }
	if v.hasMajority(m.isPresent) && slices.ContainsFunc(v.Hosts, candidate) {
		return false
	}
	own := v.Host(m.Host)
	restarted := own.ID != 0 && own.Process != m.self.Process && !m.in.Moved
	mayReturn := func(h Host) bool {
		gone := m.hasEnded(h) || (restarted && m.silence(h.ID) >= m.config.Patience)
		return (h.Votes || h.Current) && !m.isPresent(h) && !(h.Ephemeral && gone)
	}
	better := func(p peer) bool { return m.agrees(&p) && !p.Witness && (!p.Free || m.outranks(&p)) }
	return !slices.ContainsFunc(v.Hosts, mayReturn) && !slices.ContainsFunc(m.peers, better)
}

// ownView returns the next view with this host, or a fuller copy, as the primary. No lease of the present one is left.
func (m *Machine) ownView(forced bool) *View {
	next := m.View.next()
	next.TakeoverAfter = m.config.TakeoverAfter
	if next.Host(m.Host).ID == 0 {
		next.Hosts = append(next.Hosts, Host{Identity: m.self})
	}
	for i := range next.Hosts {
		h := &next.Hosts[i]
		switch p := m.occupant(h.ID); {
		case h.ID == m.Host:
			h.Identity, h.Current, h.Votes = m.self, true, true
		case m.agrees(p) && !p.Stopping:
			*h = Host{Identity: p.Identity, Addrs: p.addrs, Current: h.Current && m.continues(p), Votes: true}
		default:
			h.Current, h.Votes = false, false
		}
	}
	e := Epoch{EpochID: EpochID{First: next.Number, Process: m.self.Process, Forced: forced}, Start: m.in.Position}
	e.Lossy, e.Moved = !m.View.IsCurrent(m.self.Process), forced && m.in.Moved
	fuller := m.fullerCopy()
	if !m.agrees(fuller) || !fuller.Free {
		return next.withEpoch(m.Host, e)
	}
	for i := range next.Hosts {
		next.Hosts[i].Current = next.Hosts[i].ID == fuller.ID
	}
	e.Process, e.Start = fuller.Process, fuller.Position
	return next.withEpoch(fuller.ID, e)
}

// continues reports whether a current copy stays one under this host.
func (m *Machine) continues(p *peer) bool {
	order := m.View.comparePositions(p.Position, m.position())
	if p.Witness || p.Position.Inexact || m.position().Inexact {
		return false
	}
	return order == 0 || (order < 0 && m.View.IsCurrent(p.Process))
}

// fullerCopy returns a host that has more of the history than this one has kept through its restart, or nil.
// After a damaged or full disk that may be one which is not current.
func (m *Machine) fullerCopy() (best *peer) {
	if m.View.IsCurrent(m.self.Process) {
		return nil
	}
	most := m.position()
	for _, h := range m.View.Hosts {
		p := m.occupant(h.ID)
		if p != nil && !p.Stopping && m.View.Contains(p.Position) && m.View.comparePositions(p.Position, most) > 0 {
			best, most = p, p.Position
		}
	}
	return best
}

func (m *Machine) awaitsFullerCopy() bool {
	if p := m.fullerCopy(); p != nil {
		return !m.agrees(p) || !p.Free
	}
	expected := func(h Host) bool {
		return !h.Witness && !h.Ephemeral && !m.isPresent(h) && m.silence(h.ID) < m.config.Patience
	}
	return m.in.Damaged && !m.View.IsCurrent(m.self.Process) && slices.ContainsFunc(m.View.Hosts, expected)
}
