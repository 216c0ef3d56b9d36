// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// A primary resigns when it shuts down, on request, and when its links or its disk keep it from
// deciding a necessary view change. Resigning is always safe, so the rules in this file only affect
// how long clients wait.

// A Failover asks the primary to hand over to another host. It names the primary's epoch, so that a
// delayed request cannot move the role a second time. The zero value requests nothing.
type Failover struct {
	From EpochID `json:"from"`
	To   HostID  `json:"to"`
}

// requestedSuccessor returns the target of a Failover request from this host or a listed peer, if
// that target could be elected immediately. Otherwise it returns 0.
func (m *Machine) requestedSuccessor() HostID {
	feasible := func(f Failover) bool { return f.From == m.View.Epoch() && m.isElectable(m.View.Host(f.To)) }
	for i := range m.peers {
		p := &m.peers[i]
		if feasible(p.Failover) && m.isResponsive(p) && m.View.Host(p.ID).Process == p.Process {
			return p.Failover.To
		}
	}
	if feasible(m.in.Failover) {
		return m.in.Failover.To
	}
	return 0
}

// resigns reports whether the primary gives up its role now.
func (m *Machine) resigns() bool {
	drained := m.handsOver() && m.in.Drained && (m.proposal == nil || m.cannotVote())
	stranded := len(m.View.Voters()) > 2 && m.needsLostHosts()
	return (drained && !m.doubtsSuccessor()) || stranded || m.hasBadLinks() || m.peerWithMoreWrites() != nil
}

// handsOver reports whether the primary should stop accepting writes in order to resign. That
// requires a successor that can be elected, and a reason: the primary is leaving or was asked to
// hand over, or the successor is better suited.
func (m *Machine) handsOver() bool {
	interim := m.self.Ephemeral && m.View.permanentHosts() > 1
	wanted := func(h Host) bool {
		p := m.runningPeer(h.ID)
		if p == nil {
			return false
		}
		// A primary whose disk fails cannot store a view that lists a replica as in sync. It may
		// still hand over to a replica that has caught up, because the voters accept one with its
		// entire log; see hasFinalLog.
		caughtUp := m.diskFails() && h.Votes && slices.Contains(m.in.InSync, p.Process)
		better := m.canVote(h) && cmp.Or(prefer(p.Preferred, m.in.Preferred), count(m.diskFails() || interim)) > 0
		return (m.isElectable(h) || caughtUp) && (better || m.isLeaving() || h.ID == m.successor)
	}
	return slices.ContainsFunc(m.View.Hosts, wanted) && m.View.hasMajority(m.canVote)
}

// isElectable reports whether another host could be elected as the primary immediately.
func (m *Machine) isElectable(h Host) bool {
	p := m.peer(h.Process)
	return h.Votes && m.sharesView(p) && !p.Stopping && m.keepsInSync(h)
}

// mayDropHealthyReplica reports whether the proposed view might drop a replica only because the
// primary's own links are bad. That is suspected if the primary's heartbeats with most voters are
// late, while another voter has a good link to the replica.
//
// Without this check, a failing network card could leave the primary with the only copy of the data
// just before it is disconnected. So if the view would drop the last voting replica, a late
// heartbeat counts for five lease periods instead of one.
func (m *Machine) mayDropHealthyReplica(next *View) bool {
	wronged := func(h Host) bool {
		vouches := func(p peer) bool { return m.isResponsive(&p) && slices.Contains(p.Hears, h.Process) }
		return h.Current && !next.IsInSync(h.Process) && !m.hasEnded(h) && !m.isDeparting(h) && slices.ContainsFunc(m.peers, vouches)
	}
	memory := 5 * m.config.Lease
	if slices.ContainsFunc(next.Hosts, func(h Host) bool { return h.Current && h.Votes && h.ID != m.Host }) {
		memory = m.config.Lease
	}
	return slices.ContainsFunc(m.View.Hosts, wronged) && m.isUnsteady(memory)
}

// linksStallProposal reports whether the primary's proposal is undecided while its own links are
// bad, and the other voters have a majority with good links among themselves. Over a link whose
// round trip is longer than the interval between campaigns, the ballot would never end.
func (m *Machine) linksStallProposal() bool {
	canElect := func(p peer) bool { return m.isResponsive(&p) && m.hearsMajority(&p) }
	return m.proposal != nil && m.isUnsteady(m.config.Lease) && slices.ContainsFunc(m.peers, canElect)
}

// hearsMajority reports whether a peer has good links to a majority that does not include this host.
func (m *Machine) hearsMajority(p *peer) bool {
	return m.View.hasMajority(func(h Host) bool {
		return h.ID != m.Host && (h.Process == p.Process || slices.Contains(p.Hears, h.Process))
	})
}

// yieldLeases is the number of lease periods for which a primary's links must stay bad before it
// yields. A single pause or outage makes them count as bad for a shorter time.
const yieldLeases = 3

// timeUnsteadyLinks records since when the primary has been receiving heartbeats, but late ones from
// most voters. A long silence of all peers is a partition, which says nothing about the links after it.
func (m *Machine) timeUnsteadyLinks() {
	isHeard := func(p peer) bool { return m.View.Host(p.ID).Votes && m.now-p.arrivedAt < 2*m.config.Lease }
	if m.hasSteadyMajority(m.config.Lease) || !slices.ContainsFunc(m.peers, isHeard) {
		m.unsteadySince = 0
		return
	}
	m.unsteadySince = cmp.Or(m.unsteadySince, m.now)
}

// yieldsForBadLinks reports whether the primary should stop accepting writes and resign, because
// lasting bad links have cost it its lease, and a voter with good links has its whole log. That voter
// can be elected even if it is not listed as in sync; see hasFinalLog. Listing it first would take
// a ballot over the bad links.
func (m *Machine) yieldsForBadLinks() bool {
	canReplace := func(p peer) bool {
		h := m.View.Host(p.ID)
		isRunning := h.Process == p.Process && p.View.ID() == m.View.ID() && !p.ended && m.now-p.arrivedAt < m.config.Lease
		hasLog := !p.Witness && !p.Position.Inexact && m.View.comparePositions(p.Position, m.position()) == 0
		return isRunning && hasLog && h.Votes && !p.Stopping && !p.CannotVote && m.hearsMajority(&p)
	}
	lasts := m.unsteadySince != 0 && m.now-m.unsteadySince >= yieldLeases*m.config.Lease
	return lasts && m.lease <= m.now && slices.ContainsFunc(m.peers, canReplace)
}

// hasBadLinks reports whether the primary's links have blocked a view change for so long that
// another host should try to lead.
func (m *Machine) hasBadLinks() bool { return m.blockedFor >= m.config.Lease/2 }

// isUnsteady reports whether this host's links are bad: it reaches a majority only by counting
// voters whose heartbeats were late within the given time. It is false with two voters, because
// neither can tell which end of the link is at fault.
func (m *Machine) isUnsteady(within time.Duration) bool {
	v := m.View
	return !m.hasSteadyMajority(within) && v.hasMajority(m.isPresent) && v.Host(m.Host).Votes && len(v.Voters()) > 2
}

// hasSteadyMajority reports whether this host forms a majority with the voters that have sent no
// late heartbeat within the given time.
func (m *Machine) hasSteadyMajority(within time.Duration) bool {
	return m.View.hasMajority(func(h Host) bool { return h.ID == m.Host || m.wasPrompt(m.runningPeer(h.ID), within) })
}

// wasPrompt reports whether no heartbeat from a peer has arrived late within the given time. It is
// false if p is nil.
func (m *Machine) wasPrompt(p *peer, within time.Duration) bool {
	return p != nil && (p.lateAt == 0 || m.now-p.lateAt >= within)
}
