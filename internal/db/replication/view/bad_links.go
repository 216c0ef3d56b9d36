// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// After all in-sync hosts have restarted, the host with the longest log normally becomes the
// primary, and the others need a full sync from it. If that host has bad links, the full sync may
// never finish, and a healthy majority would wait forever.
//
// A restarted host with bad links is therefore treated like one that stays down. It does not
// campaign, and the others elect a primary among themselves after Config.MaxRestartWait. If its
// links recover before that, it becomes the primary as usual.

// steadyLeases is the number of lease periods without a late heartbeat after which a link counts as
// good.
const steadyLeases = 2

// restartedWithBadLinks reports whether this host has restarted, and its links to most voters are late or lossy.
func (m *Machine) restartedWithBadLinks() bool {
	return m.isRestarted() && m.isUnsteady(steadyLeases*m.config.Lease)
}

// timeBadLinks records for every peer since when its links have been late or lossy. The timer runs
// only while this host has good links to a majority, because the fault could otherwise be its own.
func (m *Machine) timeBadLinks() {
	canJudge := m.View.countHosts(func(h Host) bool { return h.Votes }) > 2 && m.hasSteadyMajority(m.config.Lease)
	for i := range m.peers {
		p := &m.peers[i]
		if canJudge && (p.BadLinks || !m.wasPrompt(p, steadyLeases*m.config.Lease)) {
			p.badLinksSince = cmp.Or(p.badLinksSince, m.now)
		} else if !canJudge || m.isResponsive(p) {
			p.badLinksSince = 0
		}
	}
}

// skipsForBadLinks reports whether this host has waited long enough for a restarted host with bad
// links, and may hold an election without it. It never skips a process that the view lists as in
// sync, and skips no host while its own files are known to lack writes.
func (m *Machine) skipsForBadLinks(id HostID) bool {
	occupant := m.runningPeer(id)
	waitedFor := func(p peer) bool {
		isLatest := p.ID == id && (occupant == nil || occupant.Process == p.Process)
		return isLatest && !m.View.IsInSync(p.Process) && p.badLinksSince != 0 && m.now-p.badLinksSince >= m.config.MaxRestartWait
	}
	return !m.Behind && slices.ContainsFunc(m.peers, waitedFor)
}

// defersToSteadyPeer reports whether this host has restarted with bad links, and lets an in-sync
// host with good links run for primary instead. It waits only for a limited time, so that two hosts cannot wait for each other.
func (m *Machine) defersToSteadyPeer() bool {
	canLead := func(p peer) bool {
		h := m.View.Host(p.ID)
		return h.Current && h.Votes && m.sharesView(&p) && !p.BadLinks && !p.Behind && !p.CannotVote && !p.Stopping
	}
	suspect := m.restartedWithBadLinks() || m.cannotTellBadEnd()
	return suspect && m.now-m.quorumSince < 2*m.config.MaxRestartWait && slices.ContainsFunc(m.peers, canLead)
}

// cannotTellBadEnd reports whether this host has restarted and has a bad link, while another link
// is too new to show whether it is bad as well. The fault may then be at either end.
func (m *Machine) cannotTellBadEnd() bool {
	isBad := func(p peer) bool { return !m.wasPrompt(&p, steadyLeases*m.config.Lease) }
	isNew := func(p peer) bool { return !isBad(p) && m.isResponsive(&p) && m.now-p.firstSeenAt < m.config.Lease }
	return m.isRestarted() && slices.ContainsFunc(m.peers, isBad) && slices.ContainsFunc(m.peers, isNew)
}
