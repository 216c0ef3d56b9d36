// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// stepPrimary is the step of a primary.
func (m *Machine) stepPrimary(out *Output) {
	sealed := slices.ContainsFunc(m.peers, func(p peer) bool { return p.Sealed && m.sharesView(&p) })
	m.successor = m.requestedSuccessor()
	next := m.nextView()
	due := sealed || m.proposal != nil || m.pending != nil || !sameMembers(next, m.View)
	unfit := m.mayDropHealthyReplica(next)
	if !unfit {
		m.unblockedAt = m.now
	}
	m.blockedFor = m.now - m.unblockedAt
	// Without a lease, a campaign of this host would only interrupt the election that the others have begun.
	hopeless := m.cannotVote() || m.isOutvoted() || m.lease <= m.now
	blocked := sealed && (hopeless || m.attempts > 2)
	// A primary that cannot vote drops no copy, but an election does. An election keeps a copy that is only late, so for
	// such a copy the primary resigns only after its disk has failed for a lease.
	dropped := func(p Process) bool { return !next.IsCurrent(p) && (m.diskFails() || !slices.Contains(m.in.Late, p)) }
	needsOthers := m.cannotVote() && slices.ContainsFunc(m.awaited(), dropped) && m.View.hasMajority(m.canVote)
	switch {
	case blocked, needsOthers, m.resigns():
		m.epochEnded = true
	case !due, unfit && m.proposal == nil:
	case m.decidesAlone(next):
		m.decideAlone(next)
	case len(m.View.Voters()) > 1 && m.View.hasMajority(m.canVote):
		m.proposal = cmp.Or(m.proposal, next)
		m.campaign(out, m.proposal)
	}
}

// decideAlone puts a view in force for which the primary's own vote suffices.
func (m *Machine) decideAlone(next *View) {
	if len(m.View.Voters()) == 1 && len(next.Voters()) > 2 {
		m.shareVotes(next)
		return
	}
	m.install(next)
}

// shareVotes moves from a single voter to a view in which the other hosts have a majority. That view is stored before it
// is announced. Otherwise this host could restart with the old view and serve alone, while the others elect a primary.
func (m *Machine) shareVotes(next *View) {
	// Writes do not wait for the replicas of a pending view, so it must not add any.
	addsReplica := slices.ContainsFunc(next.Hosts, func(h Host) bool { return h.Current && !m.View.IsCurrent(h.Process) })
	switch {
	case addsReplica || m.in.Unsaved:
		// Make all other changes at once, so that they do not wait for a stalled disk. The votes follow in a later step.
		for i := range next.Hosts {
			next.Hosts[i].Votes = next.Hosts[i].ID == m.Host
		}
		if !sameMembers(next, m.View) {
			m.install(next)
		}
	case m.pending != nil && sameMembers(next, m.pending):
		m.install(m.pending)
	default:
		m.pending = next
	}
}

func sameMembers(a, b *View) bool {
	return slices.EqualFunc(a.Hosts, b.Hosts, sameHost) && slices.Equal(a.Lights, b.Lights)
}

func sameHost(a, b Host) bool {
	return a.Identity == b.Identity && a.Current == b.Current && a.Votes == b.Votes && slices.Equal(a.Addrs, b.Addrs)
}

// otherVoter returns the other of two voters.
func (m *Machine) otherVoter() (h Host, found bool) {
	voters := m.View.Voters()
	own := slices.Index(voters, m.Host)
	if len(voters) != 2 || own < 0 {
		return h, false
	}
	return m.View.Host(voters[1-own]), true
}

// decidesAlone reports whether the primary's vote suffices for a view.
func (m *Machine) decidesAlone(next *View) bool {
	if other, found := m.otherVoter(); found {
		return !next.IsCurrent(other.Process) && (m.now < m.primaryLease() || m.absence(other.ID) >= m.View.TakeoverAfter)
	}
	return len(m.View.Voters()) == 1 && !m.awaitsFirstAnswers()
}

// primaryLease returns until when no other host can be the primary, but for the operator's word.
func (m *Machine) primaryLease() Time {
	voters := m.View.Voters()
	switch {
	case len(m.View.Hosts) == 1:
		return Never
	case len(voters) > 2:
		return m.majorityLease(voters)
	case m.awaitsFirstAnswers():
		return 0
	}
	until := m.now + m.config.Lease // so that a pause ends it
	other, found := m.otherVoter()
	if !found || !m.View.IsPair() || m.View.TakeoverAfter == Never {
		return until
	}
	var echoed Time
	for i := range m.peers {
		if p := &m.peers[i]; p.ID == other.ID && p.Echo >= m.voidBefore {
			echoed = max(echoed, p.Echo+m.View.TakeoverAfter)
		}
	}
	return min(until, echoed)
}

func (m *Machine) majorityLease(voters []HostID) Time {
	var ends []Time
	for _, id := range voters {
		p := m.runningPeer(id)
		if p != nil && p.Grants && p.View.Epoch() == m.View.Epoch() && p.Echo > m.voidBefore && m.holdsVote(p.Identity, p.Moved) {
			ends = append(ends, p.Echo+m.config.Lease)
		}
	}
	others := len(voters) / 2
	if len(ends) < others {
		return 0
	}
	slices.Sort(ends)
	return ends[len(ends)-others]
}

// grantLease returns the lease of a follower.
func (m *Machine) grantLease(p *peer) time.Duration {
	h := m.View.Host(p.ID)
	dropping := m.proposal != nil && !m.proposal.IsCurrent(p.Process)
	if h.Process != p.Process || !m.keepsInSync(h) || dropping || m.lease <= m.now {
		return 0
	}
	lease := min(m.config.Lease, m.lease-m.now)
	p.grantedAt, p.leasedUntil = m.now, max(p.leasedUntil, p.heardAt+withClockMargin(lease))
	return lease
}

// hasFailed reports whether the listed process of another host has ended, or is silent.
func (m *Machine) hasFailed(h Host) bool {
	return m.hasEnded(h) || (!m.isResponsive(m.peer(h.Process)) && m.now-m.awakeSince >= m.config.Lease)
}

// isDeparting reports whether a host is to be left out because it is removed or stops. Hosts that stop together all stay
// current, so that none of them is indispensable at the next start.
func (m *Machine) isDeparting(h Host) bool {
	p := m.peer(h.Process)
	return m.isRemoving(h.ID) || (p != nil && p.Stopping && (!m.in.Stopping || p.Ephemeral))
}

// keepsInSync reports whether another host is current, and is to stay so.
func (m *Machine) keepsInSync(h Host) bool {
	p := m.peer(h.Process)
	// A host that cannot note that its files are behind would take them for whole after a restart.
	forgets := p != nil && p.Behind && p.CannotVote && m.View.hasMajority(m.canVote)
	return h.Current && !m.isDeparting(h) && !forgets && !m.hasFailed(h) && !slices.Contains(m.in.Late, h.Process)
}

// mayRead reports whether a follower may still have a lease.
func (m *Machine) mayRead(h Host) bool {
	p := m.peer(h.Process)
	return p != nil && !p.ended && m.now < p.leasedUntil && p.Ack <= p.grantedAt
}

// awaited includes the copies of a proposal, which others may complete at any time.
func (m *Machine) awaited() (list []Process) {
	for _, v := range []*View{m.View, m.proposal} {
		for _, h := range v.hosts() {
			if h.Current && h.ID != m.Host && !slices.Contains(list, h.Process) {
				list = append(list, h.Process)
			}
		}
	}
	return list
}

// maxRemoved bounds the hosts that are remembered as removed.
const maxRemoved = 1024

// nextView returns the view that the primary would have now.
func (m *Machine) nextView() *View {
	next := m.draftView()
	next.Hosts, next.Lights = next.Hosts[:0], m.nextLights()
	for _, h := range m.View.Hosts {
		switch {
		case h.ID == m.Host:
			h.Addrs = m.ownAddrs(h.Addrs)
		case m.staysInSync(h):
		case m.isRemoving(h.ID):
			next.Removed = append(next.Removed[max(0, len(next.Removed)+1-maxRemoved):], h.ID)
			continue
		case m.hasLeft(h):
			continue
		default:
			h = m.hostWithoutLease(h)
		}
		next.Hosts = append(next.Hosts, h)
	}
	m.admit(next)
	m.assignVotes(next)
	return next
}

// staysInSync reports whether the next view is to list another host as current, as this one does.
func (m *Machine) staysInSync(h Host) bool {
	p := m.peer(h.Process)
	stoppedTogether := m.in.Stopping && m.in.Drained && !h.Ephemeral && p != nil && p.Stopping
	return m.keepsInSync(h) || (h.Current && (m.mayRead(h) || stoppedTogether))
}

// ownAddrs returns where the others reach this host.
func (m *Machine) ownAddrs(known []string) []string {
	var reported []string
	for i := range m.peers {
		if p := &m.peers[i]; m.isResponsive(p) && p.Addr != "" {
			reported = append(reported, p.Addr)
		}
	}
	news := slices.ContainsFunc(reported, func(a string) bool { return !slices.Contains(known, a) })
	if !news {
		return known
	}
	slices.Sort(reported)
	return slices.Compact(reported)
}

// ephemeralLeases is for how many leases a silent ephemeral host stays in the list.
const ephemeralLeases = 15

// hasLeft reports whether an ephemeral host is to be taken off the list.
func (m *Machine) hasLeft(h Host) bool {
	if !h.Ephemeral {
		return false
	}
	if p := m.runningPeer(h.ID); p != nil {
		return p.Stopping
	}
	return m.hasEnded(h) || m.silence(h.ID) >= ephemeralLeases*m.config.Lease
}

// hostWithoutLease returns the entry of a host that has no lease.
func (m *Machine) hostWithoutLease(h Host) Host {
	p := m.runningPeer(h.ID)
	if p == nil || p.View.Epoch() != m.View.Epoch() {
		h.Current = false
		return h
	}
	h.Identity, h.Addrs = p.Identity, p.addrs
	h.Current = !p.Stopping && !p.Witness && !p.CannotVote && slices.Contains(m.in.InSync, p.Process)
	return h
}

// admit lists the newcomers that have their copy. Until then the others do not depend on them.
func (m *Machine) admit(next *View) {
	for i := range m.peers {
		p := &m.peers[i]
		if next.Host(p.ID).ID != 0 || next.HasRemoved(p.ID) || m.runningPeer(p.ID) != p {
			continue
		}
		h := m.hostWithoutLease(Host{Identity: p.Identity})
		if h.Current || (h.Witness && m.stays(h)) {
			next.Hosts = slices.DeleteFunc(next.Hosts, func(old Host) bool { return m.replaces(h, old) })
			next.Hosts = append(next.Hosts, h)
		}
	}
}

// replaces reports whether a newcomer is a missing host that has lost its files.
func (m *Machine) replaces(h, old Host) bool {
	if h.Name != old.Name || old.Current || m.isPresent(old) {
		return false
	}
	sameAddr := slices.ContainsFunc(h.Addrs, func(a string) bool { return slices.Contains(old.Addrs, a) })
	ambiguous := slices.ContainsFunc(m.View.Hosts, func(o Host) bool { return o.Name == h.Name && o.ID != old.ID })
	return sameAddr || !ambiguous
}
