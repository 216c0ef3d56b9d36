// SPDX-License-Identifier: Apache-2.0

package view

import "slices"

// takesOver reports whether this host should become the primary without a ballot. That takes either
// the operator's request, or evidence that no other host can be serving. Silence is no such evidence.
func (m *Machine) takesOver() bool {
	switch {
	case m.self.Witness || !m.in.Idle || (m.in.Partial && !m.self.Ephemeral) || m.runningPeer(m.Host) != nil:
		return false
	case m.in.Takeover:
		return true
	case !m.free, m.awaitsPeerWithMoreWrites(), m.in.Damaged && m.nominee() == nil:
		return false
	case m.isStranded():
		return true
	}
	// The remaining cases need a view with one or two voters.
	_, found := m.otherVoter()
	switch {
	case !found:
		// A sole voter that has restarted first gives the other hosts time to find it and report a
		// newer view.
		onlyVoter := len(m.View.Voters()) == 1 && m.View.Primary == m.Host
		return onlyVoter && (m.hasData() || m.nominee() != nil) && !m.awaitsFirstAnswers() && m.now-m.awakeSince >= m.config.Discovery
	case !m.hasData(), m.waived:
		return false
	}
	// The primary of a two-host cluster has exited or resigned, and this host is certain to have all
	// its writes.
	return m.mayTakeOver && !m.Voted && m.View.IsInSync(m.self.Process)
}

// dismissMissingHosts removes the missing hosts from the view of an operator's takeover. They may be
// serving behind a partition, or may restart and serve, and their removal keeps that branch from ever
// replacing this one.
func (m *Machine) dismissMissingHosts(next *View) {
	next.Hosts = slices.DeleteFunc(next.Hosts, func(h Host) bool {
		if m.isPresent(h) {
			return false
		}
		next.Removed = appendBounded(next.Removed, h.ID, maxRemoved)
		next.Dismissed = appendBounded(next.Dismissed, Host{Identity: h.Identity, Addrs: h.Addrs}, maxDismissed)
		return true
	})
}

// isStranded reports whether this host should take over because an election would need hosts that
// will not return. It is false if a reachable peer would be a better primary, or still supports the
// current one.
//
// This also applies to a host that is shutting down. The missing hosts count as lost for good, so
// postponing the takeover until the restart would save none of their writes.
func (m *Machine) isStranded() bool {
	better := func(p peer) bool { return m.sharesView(&p) && (!p.Free || (!p.Witness && m.outranks(&p))) }
	return m.needsLostHosts() && !slices.ContainsFunc(m.peers, better)
}

// needsLostHosts reports whether no election is possible without hosts that are lost for good,
// because they hold the majority or are the only in-sync voters.
func (m *Machine) needsLostHosts() bool {
	v := m.View
	candidate := func(h Host) bool { return h.Current && h.Votes && m.isPresent(h) }
	if v.hasMajority(m.isPresent) && slices.ContainsFunc(v.Hosts, candidate) {
		return false
	}
	mayReturn := func(h Host) bool { return (h.Votes || h.Current) && !m.isPresent(h) && !m.isLost(h) }
	return !slices.ContainsFunc(v.Hosts, mayReturn)
}

// isLost reports whether a missing host is ephemeral, and its process is known to be gone, together
// with its data and its vote. Silence is not enough, since the minority side of a network partition
// would then keep serving too.
func (m *Machine) isLost(h Host) bool {
	// An address can be absent from the DNS name for a moment while its process still runs.
	vacated := slices.Contains(m.in.Vacated, h.ID) && m.silence(h.ID) >= ephemeralLeases*m.config.Lease
	return h.Ephemeral && (m.hasEnded(h) || m.hasSuccessorAtAddress(h) || vacated)
}

// hasSuccessorAtAddress reports whether another process runs under a missing host's name and at its
// address, which shows that the host's process has exited. An ephemeral host has a new ID at each start,
// so hasEnded does not recognize its successor.
func (m *Machine) hasSuccessorAtAddress(h Host) bool {
	succeeds := func(p peer) bool { return m.isResponsive(&p) && p.Name == h.Name && h.hasAnyAddr(p.addrs) }
	return slices.ContainsFunc(m.peers, succeeds) || (m.self.Name == h.Name && h.hasAnyAddr(m.ownAddrs(nil)))
}
