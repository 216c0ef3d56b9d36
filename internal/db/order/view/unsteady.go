// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"time"
)

// After a restart the copy with the longest log is elected, and is the only current one until the others have caught up
// with it. Over links that lose many packets they never do, and then no other host can take its place either. So such a
// copy stands back while a majority has steady links without it, and that majority treats it like a host that is
// silent: it waits for Config.Patience, and then goes on.

// isSteadyWithMajority reports whether this host forms a majority with voters whose links have been steady for some time.
// The link with one host, which may be 0, does not count.
func (m *Machine) isSteadyWithMajority(least time.Duration, without HostID) bool {
	return m.View.hasMajority(func(h Host) bool {
		return h.ID == m.Host || (h.ID != without && m.steadyFor(m.occupant(h.ID)) >= least)
	})
}

// standsBack reports whether this host has to show steady links before it becomes the only current copy.
func (m *Machine) standsBack() bool {
	couldGoOn := false
	for _, h := range m.View.Hosts {
		p := m.occupant(h.ID)
		if !h.Current || p == nil {
			continue
		}
		if m.continues(p) {
			return false
		}
		couldGoOn = couldGoOn || m.couldGoOn(h, p)
	}
	return couldGoOn && !m.isSteadyWithMajority(m.config.Lease/2, 0)
}

// couldGoOn reports whether a restarted copy would give this host up. If it has not done so in twice the time, it sees
// the links otherwise, and the two must not wait for each other.
func (m *Machine) couldGoOn(h Host, p *peer) bool {
	if p.Process == h.Process || p.Behind || m.now-p.met >= 2*m.unsteadyPatience() {
		return false
	}
	votes := count(h.Votes)
	for _, l := range p.Steady {
		votes += count(l.Process != m.self.Process)
	}
	return 2*votes > len(m.View.Voters())
}

// unsteadyPatience leaves a good link the time to show that it is steady, however short Config.Patience is.
func (m *Machine) unsteadyPatience() time.Duration { return max(m.config.Patience, 2*m.config.Lease) }

// passesOver reports whether this host no longer waits for the writes of another, because only its links are bad. A host
// that knows its own files to be behind waits without a limit. Only voters send each other the heartbeats that show this.
func (m *Machine) passesOver(id HostID) bool {
	lately := func(at Time) bool { return m.now-at < m.unsteadyPatience() }
	proven := slices.ContainsFunc(m.peers, func(p peer) bool { return p.ID == id && lately(max(p.met, p.provenAt)) })
	if m.Behind || proven || lately(m.awake) || !m.View.Host(id).Votes {
		return false
	}
	return m.isSteadyWithMajority(m.config.Lease, id)
}
