// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// stepPrimary is the part of a step that only the primary runs. It computes the view that it wants,
// and then either resigns, decides that view alone, or campaigns for it.
func (m *Machine) stepPrimary(out *Output) {
	// A voter that has voted for a new primary (Sealed) accepts no log until the next view is
	// decided. So a view change is necessary even if the hosts stay the same.
	sealed := slices.ContainsFunc(m.peers, func(p peer) bool { return p.Sealed && m.sharesView(&p) })
	m.successor = m.requestedSuccessor()
	m.timeUnsteadyLinks()
	next := m.nextView()
	due := sealed || m.proposal != nil || m.pending != nil || !sameMembers(next, m.View)
	// Hold the view change back if it would drop a replica that may only look slow because of this
	// host's own links. If that lasts, or if those links stall the ballot, this host resigns; see
	// hasBadLinks.
	unfit := m.mayDropHealthyReplica(next)
	if !unfit && !m.linksStallProposal() {
		m.unblockedAt = m.now
	}
	m.blockedFor = m.now - m.unblockedAt
	// Other voters may have begun an election. Resign if this host is unlikely to win a campaign of
	// its own, which would then only interrupt theirs. Also resign if the view change is held back,
	// because writes would wait in vain for the voter that no longer accepts the log.
	heldBack := unfit && m.proposal == nil
	hopeless := heldBack || m.cannotVote() || m.isOutvoted() || m.lease <= m.now
	blocked := sealed && (hopeless || m.attempts > 2)
	// A primary that cannot store its vote cannot drop a replica, so it resigns and lets an
	// election do that. But an election would keep a replica that is merely late. For such a
	// replica, the primary resigns only after its disk has failed for a whole lease period.
	dropped := func(p Process) bool { return !next.IsInSync(p) && (m.diskFails() || !slices.Contains(m.in.Late, p)) }
	needsOthers := m.cannotVote() && slices.ContainsFunc(m.awaited(), dropped) && m.View.hasMajority(m.canVote)
	switch {
	case m.in.Idle && m.yieldsForBadLinks():
		m.epochEnded, m.yielded = true, true
	case blocked, needsOthers, m.resigns():
		m.epochEnded = true
	case m.needsOnlyVote(next):
		m.takeOnlyVote(next, out)
	case !due, heldBack:
	case m.decidesAlone(next):
		m.decideAlone(next)
	case len(m.View.Voters()) > 1 && m.View.hasMajority(m.canVote):
		m.proposal = cmp.Or(m.proposal, next)
		m.campaign(out, m.proposal)
	}
}

// decideAlone installs a view for which the primary's own vote is enough.
func (m *Machine) decideAlone(next *View) {
	if len(m.View.Voters()) == 1 && len(next.Voters()) > 1 {
		m.shareVotes(next)
		return
	}
	m.install(next)
}

// shareVotes moves from a single voter to a view in which another host can become the primary. That
// view is stored before it is announced. Otherwise this host could restart with the old view and serve
// alone, without the writes of its successor.
func (m *Machine) shareVotes(next *View) {
	// Writes do not wait for the replicas of a view that is still being stored, so that view must
	// not add an in-sync replica.
	addsReplica := slices.ContainsFunc(next.Hosts, func(h Host) bool { return h.Current && !m.View.IsInSync(h.Process) })
	switch {
	case addsReplica || m.in.Unsaved:
		// First install all changes except the votes, so that they need not wait for a stalled
		// disk. The votes follow in a later step.
		next.keepOnlyPrimarysVote()
		if !sameMembers(next, m.View) {
			m.install(next)
		}
	case m.pending != nil && sameMembers(next, m.pending):
		m.install(m.pending)
	default:
		m.pending = next
	}
}

// sameMembers reports whether two views have the same hosts and the same rules for a takeover.
func sameMembers(a, b *View) bool {
	sameHosts := slices.EqualFunc(a.Hosts, b.Hosts, sameHost) && slices.EqualFunc(a.Dismissed, b.Dismissed, sameHost)
	return sameHosts && slices.Equal(a.Lights, b.Lights) && a.TakeoverAfter == b.TakeoverAfter && a.Arbiter == b.Arbiter
}

func sameHost(a, b Host) bool {
	return a.Identity == b.Identity && a.Current == b.Current && a.Votes == b.Votes && slices.Equal(a.Addrs, b.Addrs)
}

// otherVoter returns the other voter if there are exactly two, and this host is one of them.
func (m *Machine) otherVoter() (h Host, found bool) {
	voters := m.View.Voters()
	own := slices.Index(voters, m.Host)
	if len(voters) != 2 || own < 0 {
		return h, false
	}
	return m.View.Host(voters[1-own]), true
}

// decidesAlone reports whether the primary's own vote is enough to decide the given view. That is
// the case if it is the only voter. With two voters, the primary may also drop the other voter on
// its own while it holds its lease.
func (m *Machine) decidesAlone(next *View) bool {
	if other, found := m.otherVoter(); found {
		return !next.IsInSync(other.Process) && m.now < m.primaryLease()
	}
	return len(m.View.Voters()) == 1 && !m.awaitsFirstAnswers()
}

// primaryLease returns the time until which no other host can become the primary, except by an
// operator's takeover.
func (m *Machine) primaryLease() Time {
	voters := m.View.Voters()
	switch {
	case len(m.View.Hosts) == 1:
		return Never
	case len(voters) > 2:
		return m.majorityLease(voters)
	case m.View.IsArbitrated():
		return m.arbitratedLease()
	case m.awaitsFirstAnswers():
		return 0
	}
	// With one or two voters the primary needs no other voter's consent for its lease. The lease is
	// still finite, so that a pause of this process ends it.
	return m.now + m.config.Lease
}

// majorityLease returns the time until which a majority of the voters, including this host, has
// promised not to elect another primary. For example, with five voters it is the second latest of
// the four other voters' promises.
func (m *Machine) majorityLease(voters []HostID) Time {
	var ends []Time
	for _, id := range voters {
		p := m.runningPeer(id)
		if p != nil && p.Grants && p.View.Epoch() == m.View.Epoch() && p.Echo > m.voidBefore && m.holdsVote(p.Identity, p.Moved) {
			ends = append(ends, m.promisedBy(p))
		}
	}
	others := len(voters) / 2
	if len(ends) < others {
		return 0
	}
	slices.Sort(ends)
	return ends[len(ends)-others]
}

// grantLease returns the lease to send to a replica, or 0, and records the grant. A replica that is
// about to be dropped gets no lease, and no lease outlasts the primary's own.
func (m *Machine) grantLease(p *peer) time.Duration {
	h := m.View.Host(p.ID)
	dropping := m.proposal != nil && !m.proposal.IsInSync(p.Process)
	dropping = dropping || (m.isStoringDecision() && !m.pending.IsInSync(p.Process))
	if h.Process != p.Process || !m.keepsInSync(h) || dropping || m.lease <= m.now {
		return 0
	}
	// The replica counts the lease from when it sent the heartbeat that arrived at heardAt.
	lease := min(m.leaseLength(p), m.lease-p.heardAt)
	p.grantedAt, p.leasedUntil = m.now, max(p.leasedUntil, p.heardAt+withClockMargin(lease))
	return lease
}

// hasFailed reports whether the listed process of another host has exited, or is unresponsive.
func (m *Machine) hasFailed(h Host) bool {
	// After a start or a long pause of this process, the other host may need a lease period to reconnect.
	p := m.peer(h.Process)
	hadTime := m.now-m.awakeSince >= m.config.Lease || (p != nil && p.heardAt > m.awakeSince)
	return m.hasEnded(h) || (!m.isResponsive(p) && hadTime)
}

// isDeparting reports whether a host should be dropped from the in-sync hosts because it is being
// removed or is shutting down. Permanent hosts that shut down together with the primary all stay in
// sync, so that the next start does not depend on any particular one of them.
func (m *Machine) isDeparting(h Host) bool {
	p := m.peer(h.Process)
	return m.isRemoving(h.ID) || (p != nil && p.Stopping && (!m.in.Stopping || p.Ephemeral))
}

// keepsInSync reports whether another host is in sync, and the primary has no reason to drop it.
func (m *Machine) keepsInSync(h Host) bool {
	p := m.peer(h.Process)
	// Drop a host whose files lack writes and whose disk cannot record that fact. After a restart
	// it would take its files for complete.
	forgets := p != nil && p.Behind && p.CannotVote && m.View.hasMajority(m.canVote) && !m.in.SharedStall
	return h.Current && !m.isDeparting(h) && !forgets && !m.hasFailed(h) && !slices.Contains(m.in.Late, h.Process)
}

// mayRead reports whether a replica may still hold a lease. A replica has given up its lease once
// it has acknowledged a heartbeat that was sent after the last grant.
func (m *Machine) mayRead(h Host) bool {
	p := m.peer(h.Process)
	return p != nil && !p.ended && m.now < p.leasedUntil && p.Ack <= p.grantedAt
}

// awaited returns the replicas that every write must reach. It includes the in-sync replicas of
// this host's proposal, because other voters may decide that proposal at any time.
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

// nextView returns the view that the primary would like to have now. It may have the same members
// as the current view.
func (m *Machine) nextView() *View {
	next := m.draftView()
	next.Hosts, next.Lights = next.Hosts[:0], m.nextLights()
	next.Dismissed = slices.DeleteFunc(next.Dismissed, func(h Host) bool { return m.isRemoving(h.ID) })
	for _, h := range m.View.Hosts {
		switch {
		case h.ID == m.Host:
			h.Addrs = m.ownAddrs(h.Addrs)
		case m.staysInSync(h):
		case m.isRemoving(h.ID):
			next.Removed = appendBounded(next.Removed, h.ID, maxRemoved)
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

// staysInSync reports whether an in-sync host must remain in sync in the next view. Even a host
// that should be dropped remains until its lease has expired.
func (m *Machine) staysInSync(h Host) bool {
	p := m.peer(h.Process)
	stoppedTogether := m.in.Stopping && m.in.Drained && !h.Ephemeral && p != nil && p.Stopping
	return m.keepsInSync(h) || (h.Current && (m.mayRead(h) || stoppedTogether))
}

// ownAddrs returns the addresses at which the other hosts reach this host. It keeps the given
// addresses unless a peer has reported a new one.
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

// EphemeralLeases is the number of lease periods for which an unresponsive ephemeral host stays in
// the list.
const EphemeralLeases = 15

// hasLeft reports whether an ephemeral host should be taken off the list.
func (m *Machine) hasLeft(h Host) bool {
	if !h.Ephemeral {
		return false
	}
	if p := m.runningPeer(h.ID); p != nil {
		return p.Stopping
	}
	return m.hasEnded(h) || m.silence(h.ID) >= EphemeralLeases*m.config.Lease
}

// hostWithoutLease returns the next view's entry for a host that holds no lease. Only for such a
// host can the primary freely change the listed process and the in-sync flag.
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

// admit adds new hosts to the list once they are in sync, and new witnesses as soon as they follow
// this epoch. Until then the cluster does not depend on them.
func (m *Machine) admit(next *View) {
	for i := range m.peers {
		p := &m.peers[i]
		if next.Host(p.ID).ID != 0 || next.HasRemoved(p.ID) || m.runningPeer(p.ID) != p {
			continue
		}
		h := m.hostWithoutLease(Host{Identity: p.Identity})
		if h.Current || (h.Witness && m.stays(h)) {
			isReplaced := func(old Host) bool { return m.replaces(h, old) }
			next.Hosts, next.Dismissed = append(slices.DeleteFunc(next.Hosts, isReplaced), h), slices.DeleteFunc(next.Dismissed, isReplaced)
		}
	}
}

// replaces reports whether a new host is really a missing host under a new ID, because it has lost its
// files or was dismissed.
func (m *Machine) replaces(h, old Host) bool {
	if h.Name != old.Name || old.Current || m.isPresent(old) {
		return false
	}
	isTwin := func(o Host) bool { return o.Name == h.Name && o.ID != old.ID }
	return old.hasAnyAddr(h.Addrs) || !slices.ContainsFunc(slices.Concat(m.View.Hosts, m.View.Dismissed), isTwin)
}
