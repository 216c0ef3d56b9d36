// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"

	"lateral/internal/base/cache"
)

// assignVotes decides which hosts vote in a view that is being built. It gives out as many votes as
// possible, provided that the hosts that keep running have a majority. For example, if three of
// five hosts shut down, three hosts vote: the two that keep running, and one other.
//
// Crashed hosts normally keep their votes: this view can only be decided by a majority, so enough
// voters are running. Hosts that are shutting down are different, because they can help to decide
// the view and then leave too few voters behind.
func (m *Machine) assignVotes(next *View) {
	type candidate struct {
		*Host
		stays bool
	}
	lasting := next.permanentHosts()
	var candidates []candidate
	staying := 0
	for i := range next.Hosts {
		h := &next.Hosts[i]
		// With two or more permanent hosts, ephemeral hosts get no vote, because they often exit
		// together, or share a machine with another host.
		if h.Ephemeral && lasting > 1 && h.ID != next.Primary {
			h.Votes = false
			continue
		}
		stays := h.Current || m.stays(*h)
		candidates = append(candidates, candidate{h, stays})
		staying += count(stays)
	}
	// Sort the hosts by their priority for a vote.
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(
			prefer(b.ID == next.Primary, a.ID == next.Primary),
			prefer(b.stays, a.stays),
			prefer(a.Ephemeral, b.Ephemeral),
			prefer(b.Current, a.Current),
			prefer(b.Votes, a.Votes),
		)
	})
	seats := cache.MaxVotes(len(candidates), staying)
	if lasting == 1 {
		seats = min(seats, 3)
	}
	// The second of two voters must be in sync. Otherwise it could not take over, and the primary
	// would have to wait for it after a restart.
	if seats == 2 && !candidates[1].Current {
		seats--
	}
	for i, c := range candidates {
		c.Votes = i < seats
	}
	m.assignToken(next)
}

// stays reports whether a host is this host, or is running in this epoch and is not shutting down.
func (m *Machine) stays(h Host) bool {
	p := m.runningPeer(h.ID)
	return h.ID == m.Host || (p != nil && p.View.Epoch() == m.View.Epoch() && !p.Stopping)
}

// spares reports whether a stopping peer may exit, because no further view change needs it. A
// majority of the remaining hosts must have responded since the peer began to stop. Otherwise a
// host that has just crashed could leave the primary without a majority.
func (m *Machine) spares(p *peer) bool {
	confirmed := func(h Host) bool {
		other := m.runningPeer(h.ID)
		return h.ID == m.Host || (m.sharesView(other) && !other.Stopping && other.heardAt > p.stoppingSince)
	}
	return p.Stopping && m.proposal == nil && !m.View.IsInSync(p.Process) && m.View.hasMajority(confirmed)
}

// isSpared reports whether this host may exit without harming the others.
func (m *Machine) isSpared() bool {
	own, primary := m.View.Host(m.Host), m.peer(m.View.Epoch().Process)
	return !own.Current && (!own.Votes || (m.sharesView(primary) && primary.Spared))
}

// Abstains reports whether this host must hold back its ballot messages, because its Record is not
// on disk yet. After a crash it would have forgotten its vote, and could help a second majority
// decide a different view. With two voters there is no second majority, so they never abstain.
func (m *Machine) Abstains() bool { return m.in.Unsaved && len(m.View.Voters()) > 2 }

// cannotVote reports whether this host has been unable to store its vote for longer than a merely
// slow disk would explain.
func (m *Machine) cannotVote() bool { return m.Abstains() && m.now-m.savedAt >= m.config.Lease/4 }

// diskFails reports whether this host has been unable to store its vote for so long that another
// host should be the primary.
func (m *Machine) diskFails() bool {
	return m.Abstains() && m.now-m.savedAt >= m.config.Lease && !m.in.SharedStall
}

// canVote reports whether a host could take part in the ballot now.
func (m *Machine) canVote(h Host) bool {
	if h.ID == m.Host {
		return !m.cannotVote()
	}
	p := m.runningPeer(h.ID)
	return m.sharesView(p) && !p.CannotVote
}

// A standby is an in-sync replica with a vote, so it can replace the primary. While a view has a standby, every
// acknowledged write is in the memory of two hosts, and neither has to sync it at once. Without a standby, a primary
// that loses power restarts from its own files, so those files must have every acknowledged write.

// HasStandby reports whether the view has an in-sync replica with a vote.
func (v *View) HasStandby() bool {
	return slices.ContainsFunc(v.hosts(), func(h Host) bool { return h.ID != v.Primary && h.Current && h.Votes })
}

// isSoleCopy reports whether this process is the primary of several hosts, and has no in-sync
// replica with a vote. A proposed view counts like the current one, because the other voters may
// decide it at any time. So does a view that is being stored.
func (m *Machine) isSoleCopy() bool {
	leadsAlone := func(v *View) bool { return v.Epoch().Process == m.self.Process && !v.HasStandby() }
	return (leadsAlone(m.View) || leadsAlone(m.proposal) || leadsAlone(m.pending)) && m.hasOtherHosts()
}

// hasOtherHosts is false for a single-host installation. Light hosts and hosts that are still joining count, although
// they are not in the list of hosts, because they already serve clients.
func (m *Machine) hasOtherHosts() bool {
	joins := func(p peer) bool {
		return m.isResponsive(&p) && p.View.Epoch() == m.View.Epoch() && !m.View.HasRemoved(p.ID)
	}
	hasLights := len(m.View.Lights) > 0 || len(m.in.LinkedLights) > 0
	return len(m.View.Hosts) > 1 || hasLights || slices.ContainsFunc(m.peers, joins)
}
