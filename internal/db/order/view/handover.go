// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"time"
)

// A primary resigns when it stops, on request, and when it is unfit: another copy could go on with a majority, and it cannot.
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
	feasible := func(f Failover) bool { return f.From == m.View.Epoch() && m.isHeir(m.View.Host(f.To)) }
	for i := range m.peers {
		p := &m.peers[i]
		if feasible(p.Failover) && m.hears(p) && m.View.Host(p.ID).Process == p.Process {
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
	drained := m.handsOver() && m.in.Drained && m.proposal == nil
	stranded := len(m.View.Voters()) > 2 && m.needsLostHosts()
	return drained || stranded || m.now-m.fitAt >= m.config.Lease/2 || m.fullerCopy() != nil
}

// handsOver reports whether the primary is to end its writes, in order to resign.
func (m *Machine) handsOver() bool {
	if m.now-m.fitAt >= m.config.Lease/4 {
		return true
	}
	// An ephemeral primary would be left with the only copy when the lasting hosts stop.
	interim := m.self.Ephemeral && m.View.durableHosts() > 1
	wanted := func(h Host) bool {
		if !m.isHeir(h) {
			return false
		}
		better := !m.in.Preferred && (interim || m.peer(h.Process).Preferred)
		return better || m.isLeaving() || h.ID == m.successor
	}
	return slices.ContainsFunc(m.View.Hosts, wanted) && m.View.hasMajority(m.canVote)
}

// isHeir reports whether another host could be elected at once.
func (m *Machine) isHeir(h Host) bool {
	p := m.peer(h.Process)
	return h.Votes && m.agrees(p) && !p.Stopping && m.keeps(h)
}

// isUnfit reports whether the primary should hand over rather than propose a view that is due, because that would
// drop a copy for a fault of the primary's own links. One that keeps another copy, and has steady links with a majority,
// goes on: a handover without the dropped copy would hold writes up for longer.
func (m *Machine) isUnfit(next *View) bool {
	keepsCopy := slices.ContainsFunc(next.Hosts, func(h Host) bool { return h.Current && h.ID != m.Host })
	if keepsCopy && m.isSteadyWithMajority(m.config.Lease, 0) {
		return false
	}
	wronged := func(h Host) bool { return !next.IsCurrent(h.Process) && m.hasBetterLinks(h) }
	return slices.ContainsFunc(m.View.Hosts, wronged)
}

// noteShortLease keeps the period in which the primary's lease has run short again and again.
func (m *Machine) noteShortLease() {
	if m.lease-m.now >= m.config.Lease/4 {
		return
	}
	if m.shortAt == 0 || m.now-m.shortAt > m.config.Lease {
		m.shortSince = m.now
	}
	m.shortAt = m.now
}

// lacksLease reports whether the primary should hand over because its heartbeats keep coming too late for a lease. They
// still renew the promises of the voters, so no election would begin.
func (m *Machine) lacksLease() bool {
	lasting := m.now-m.shortAt <= m.config.Lease && m.shortAt-m.shortSince >= 2*m.config.Lease
	return lasting && m.hasWorseLinks()
}

// A SteadyLink says for how long the heartbeats of a process have arrived on time.
type SteadyLink struct {
	Process Process       `json:"process"`
	For     time.Duration `json:"for"`
}

// linkMemory is for how many leases a late heartbeat counts against a link.
const linkMemory = 5

// steadyFor returns for how long the heartbeats of a peer have arrived on time. p may be nil.
func (m *Machine) steadyFor(p *peer) time.Duration {
	if !m.hears(p) || m.now-p.arrived > m.config.Prompt {
		return 0
	}
	return m.now - p.steadySince
}

// steadyLinks returns those with the voters.
func (m *Machine) steadyLinks() (links []SteadyLink) {
	for _, h := range m.View.hosts() {
		p := m.occupant(h.ID)
		if steady := m.steadyFor(p); h.Votes && steady > 0 {
			links = append(links, SteadyLink{p.Process, steady})
		}
	}
	return links
}

// hasWorseLinks reports whether any current copy has better links than this host.
func (m *Machine) hasWorseLinks() bool { return slices.ContainsFunc(m.View.Hosts, m.hasBetterLinks) }

// hasBetterLinks reports whether another current copy has steady links with a majority, while this host has had
// trouble with each of them. The fault is then this host's. One bad link shows no such thing.
func (m *Machine) hasBetterLinks(rival Host) bool {
	p := m.peer(rival.Process)
	if !rival.Current || !rival.Votes || p == nil || p.ended || p.Stopping || p.CannotVote || m.isRemoving(rival.ID) {
		return false
	}
	return m.View.hasMajority(func(h Host) bool { return h.ID == rival.ID || m.prefers(m.occupant(h.ID), p) })
}

// prefers reports whether the link between a voter and a rival was steady when both links of this host with them
// were last in trouble. voter may be nil.
func (m *Machine) prefers(voter, rival *peer) bool {
	if voter == nil {
		return false
	}
	own := max(m.steadyFor(voter), m.steadyFor(rival))
	better := func(l SteadyLink) bool { return l.Process == rival.Process && l.For >= own+m.config.Lease/2 }
	return own < linkMemory*m.config.Lease && slices.ContainsFunc(voter.Steady, better)
}
