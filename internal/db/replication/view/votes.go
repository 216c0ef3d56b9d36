// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// maxVoters bounds the heartbeats, which all voters send to each other.
const maxVoters = 7

// assignVotes completes a view that is being built. As many hosts vote as leave a majority to those that stay.
//
// A majority is needed to decide the view at all, so the hosts that are silent keep their votes. Only hosts that
// stop can take part in the decision and still leave too few behind.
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
		if h.Ephemeral && lasting > 1 && h.ID != next.Primary { // they often end together, or share another host's machine
			h.Votes = false
			continue
		}
		stays := h.Current || m.stays(*h)
		candidates = append(candidates, candidate{h, stays})
		staying += count(stays)
	}
	slices.SortStableFunc(candidates, func(a, b candidate) int {
		return cmp.Or(
			prefer(b.ID == next.Primary, a.ID == next.Primary),
			prefer(b.stays, a.stays),
			prefer(a.Ephemeral, b.Ephemeral),
			prefer(b.Current, a.Current),
			prefer(b.Votes, a.Votes),
		)
	})
	seats := min(len(candidates), 2*staying-1, maxVoters)
	if lasting == 1 {
		seats = min(seats, 3)
	}
	// The last of an even number of votes makes no further majority possible, so it is not left with an absent host.
	// Of two hosts, one that is not current could not take over, and a restart of the other would wait for it.
	last := candidates[seats-1]
	if seats%2 == 0 && (!last.stays || (seats == 2 && !last.Current)) {
		seats--
	}
	for i, c := range candidates {
		c.Votes = i < seats
	}
}

// stays reports whether a host is this one, or runs in this epoch and is not about to stop.
func (m *Machine) stays(h Host) bool {
	p := m.runningPeer(h.ID)
	return h.ID == m.Host || (p != nil && p.View.Epoch() == m.View.Epoch() && !p.Stopping)
}

// spares reports whether a peer that stops is needed for no further view. The hosts that stay must have been heard
// since, or one that has just crashed would leave the primary without a majority.
func (m *Machine) spares(p *peer) bool {
	confirmed := func(h Host) bool {
		other := m.runningPeer(h.ID)
		return h.ID == m.Host || (m.sharesView(other) && !other.Stopping && other.heardAt > p.stoppingSince)
	}
	return p.Stopping && m.proposal == nil && !m.View.IsCurrent(p.Process) && m.View.hasMajority(confirmed)
}

// isSpared reports whether this host may end without harm to the others.
func (m *Machine) isSpared() bool {
	own, primary := m.View.Host(m.Host), m.peer(m.View.Epoch().Process)
	return !own.Current && (!own.Votes || (m.sharesView(primary) && primary.Spared))
}

// Abstains reports whether the messages of the ballot have to wait, because the Record is not on disk. After a crash
// this host would have forgotten its vote, and could give the old view a second majority. Two voters have none.
func (m *Machine) Abstains() bool { return m.in.Unsaved && len(m.View.Voters()) > 2 }

// cannotVote reports whether this host has abstained for longer than a slow disk explains.
func (m *Machine) cannotVote() bool { return m.Abstains() && m.now-m.savedAt >= m.config.Lease/4 }

// diskFails reports whether this host has abstained for so long that another should lead.
func (m *Machine) diskFails() bool { return m.Abstains() && m.now-m.savedAt >= m.config.Lease }

// canVote reports whether a host could take part in the ballot now.
func (m *Machine) canVote(h Host) bool {
	if h.ID == m.Host {
		return !m.cannotVote()
	}
	p := m.runningPeer(h.ID)
	return m.sharesView(p) && !p.CannotVote
}
