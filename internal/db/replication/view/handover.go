// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
	"time"
)

// A primary resigns when it stops, on request, and when its links or its disk keep it from deciding a view that is due.
// Resigning is always safe, so these rules decide only how long clients wait.

// A Failover asks the primary of an epoch to hand over to a host. The epoch keeps a request that is still on its way
// from moving the role a second time. The zero value asks for nothing.
type Failover struct {
	From EpochID `json:"from"`
	To   HostID  `json:"to"`
}

// requestedSuccessor returns the host that a Failover of this host or of a listed one names, if that could be elected
// at once. Otherwise it returns 0.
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
	return drained || stranded || m.hasBadLinks() || m.peerWithMoreWrites() != nil
}

// handsOver reports whether the primary is to end its writes, in order to resign.
func (m *Machine) handsOver() bool {
	interim := m.self.Ephemeral && m.View.permanentHosts() > 1
	wanted := func(h Host) bool {
		p := m.runningPeer(h.ID)
		if p == nil {
			return false
		}
		// A primary that cannot store a view cannot list a copy that has caught up. The voters accept that copy all the same.
		caughtUp := m.diskFails() && h.Votes && slices.Contains(m.in.InSync, p.Process)
		better := m.canVote(h) && cmp.Or(prefer(p.Preferred, m.in.Preferred), count(m.diskFails() || interim)) > 0
		return (m.isElectable(h) || caughtUp) && (better || m.isLeaving() || h.ID == m.successor)
	}
	return slices.ContainsFunc(m.View.Hosts, wanted) && m.View.hasMajority(m.canVote)
}

// isElectable reports whether another host could be elected at once.
func (m *Machine) isElectable(h Host) bool {
	p := m.peer(h.Process)
	return h.Votes && m.sharesView(p) && !p.Stopping && m.keepsInSync(h)
}

// mayDropHealthyReplica reports whether a view would drop a copy for a fault of the primary's own links: these are unsteady, and
// another voter hears the copy well. A failing network card would otherwise leave the primary with the only copy, just
// before it is cut off. So for the last copy, a late heartbeat counts for longer.
func (m *Machine) mayDropHealthyReplica(next *View) bool {
	wronged := func(h Host) bool {
		vouches := func(p peer) bool { return m.isResponsive(&p) && slices.Contains(p.Hears, h.Process) }
		return h.Current && !next.IsCurrent(h.Process) && !m.hasEnded(h) && !m.isDeparting(h) && slices.ContainsFunc(m.peers, vouches)
	}
	memory := 5 * m.config.Lease
	if slices.ContainsFunc(next.Hosts, func(h Host) bool { return h.Current && h.Votes && h.ID != m.Host }) {
		memory = m.config.Lease
	}
	return slices.ContainsFunc(m.View.Hosts, wronged) && m.isUnsteady(memory)
}

// hasBadLinks reports whether the links of the primary have held a view up for so long that another host should try to lead.
func (m *Machine) hasBadLinks() bool { return m.blockedFor >= m.config.Lease/2 }

// isUnsteady reports whether this host hears a majority only with voters that have sent a late heartbeat within some time.
// Of two voters, neither can tell which end of the link is at fault.
func (m *Machine) isUnsteady(within time.Duration) bool {
	v := m.View
	return !m.hasSteadyMajority(within) && v.hasMajority(m.isPresent) && v.Host(m.Host).Votes && len(v.Voters()) > 2
}

// hasSteadyMajority reports whether this host has a majority with voters that have sent no late heartbeat within some time.
func (m *Machine) hasSteadyMajority(within time.Duration) bool {
	return m.View.hasMajority(func(h Host) bool { return h.ID == m.Host || m.wasPrompt(m.runningPeer(h.ID), within) })
}

// wasPrompt reports whether no heartbeat of a peer has arrived late within some time. p may be nil.
func (m *Machine) wasPrompt(p *peer, within time.Duration) bool {
	return p != nil && (p.lateAt == 0 || m.now-p.lateAt >= within)
}
