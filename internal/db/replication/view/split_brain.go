// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"slices"
)

// A SplitBrain describes the losing side of a split brain, whose writes are discarded.
type SplitBrain struct {
	With string `json:"with"` // the name of the winning side's primary
	// Time is the timestamp of the last write that both sides share, or 0 if they are unrelated.
	Time uint64 `json:"time,omitempty"`
	// Revoke means that the losing side's deletions should be repeated on the winner. It is false
	// if they may have come from the clients of a clone, rather than from the cluster's own.
	Revoke bool `json:"revoke,omitempty"`
}

// comparePeerViews compares this host's view with the view of each peer, and adopts a peer's view
// where it should. It reports whether this host is a primary that has met another primary in a
// split brain, in which case it must pause writes.
func (m *Machine) comparePeerViews() (rival bool) {
	m.apart = false
	for i := range m.peers {
		p := &m.peers[i]
		switch {
		case !m.isResponsive(p) || p.View == nil || m.View.HasRemoved(p.ID) || m.View.HasRemoved(m.Host):
		case m.View == nil && p.Apart:
		case m.View == nil:
			m.join(p)
		case !m.View.IsRelated(p.View):
			rival = m.compareUnrelatedView(p) || rival
		case p.View.ID() != m.View.ID():
			rival = m.compareRelatedView(p) || rival
		case p.Clone:
			// A peer reports that another running process has this host's ID. Continue as a new
			// host.
			m.Host = HostID(m.self.Process) & MaxHostID
			m.self.ID, m.epochEnded = m.Host, m.leads()
		}
	}
	return rival
}

// compareRelatedView decides whether to keep this host's view or to adopt a peer's different view.
// It also handles unrelated clusters that have no permanent hosts. It reports whether two primaries
// have met, and this host has to wait for the other to step down.
func (m *Machine) compareRelatedView(p *peer) (rival bool) {
	behind, contested := m.View.descendsFrom(p.View)
	if behind && !contested {
		return false
	}
	// contested means that the newer view came from a takeover, and so may lack writes that were
	// acknowledged under the older view.
	ahead, contested := p.View.descendsFrom(m.View)
	primary := m.peer(m.View.Epoch().Process)
	hasMore := m.leads() || m.SplitBrain != nil || (m.hasData() && !p.View.Contains(m.position()))
	switch {
	case p.View.HasRemoved(m.Host), ahead && !contested:
		m.install(p.View)
	case m.followsLivePrimary(): // leave the decision to the primary
	case ahead && (!hasMore || p.View.Epoch().Process == m.self.Process):
		m.install(p.View)
	case p == primary && !behind, m.losesTo(p):
		m.yieldTo(p)
	default:
		// Both primaries pause writes, so that their write counts stay fixed until one of them has
		// stepped down.
		return m.leads() && p.View.Epoch().Process == p.Process && !p.Over
	}
	return false
}

// followsLivePrimary reports whether this host follows a primary that is running and has not
// resigned.
func (m *Machine) followsLivePrimary() bool {
	primary := m.peer(m.View.Epoch().Process)
	return m.isResponsive(primary) && primary.View.Epoch() == m.View.Epoch() && !m.epochEnded
}

// compareUnrelatedView decides between two clusters that were created independently. Their write
// counts do not show which one the operator wants to keep, so the smaller cluster only stops
// serving.
//
// A cluster's data is discarded automatically in two cases: if it is empty, or if neither cluster
// has a permanent host, and thus neither a disk nor an operator.
func (m *Machine) compareUnrelatedView(p *peer) (rival bool) {
	own, theirs := m.in.Position.Writes, p.Position.Writes
	counted := p.View.Host(p.ID).Current && !p.Behind
	knowsAll := m.View.Host(m.Host).ID == 0 || (m.hasData() && !m.Behind)
	size := cmp.Compare(len(p.View.Hosts), len(m.View.Hosts))
	smaller := size > 0 || (size == 0 && m.losesTo(p))
	switch {
	case m.View.permanentHosts() == 0 && p.View.permanentHosts() == 0:
		return m.compareRelatedView(p)
	case m.followsLivePrimary():
	case p.Process == m.View.Epoch().Process, own == 0 && knowsAll && (theirs > 0 || smaller):
		m.yieldTo(p)
	case theirs > 0 || !counted:
		m.apart = m.apart || smaller
	}
	return false
}

// isApart reports whether this host's cluster has stopped serving, because it has met a larger,
// unrelated cluster.
func (m *Machine) isApart() bool {
	return m.apart || (m.followsLivePrimary() && m.peer(m.View.Epoch().Process).Apart)
}

// losesTo reports whether this host's side of a split brain loses against a peer's side, which is
// the case if the peer has announced more writes. Ties go to the later epoch. A peer's real count
// is at least what it has announced, so the two sides cannot both conclude that they have lost.
func (m *Machine) losesTo(p *peer) bool {
	if !p.View.Host(p.ID).Current || p.Position.Epoch == (EpochID{}) {
		return false
	}
	// Do not yield to an ephemeral peer that is stopping: its data would vanish before it could
	// send this host a full sync.
	if p.Ephemeral && p.Stopping {
		return false
	}
	own := m.in.Position.Writes
	// This host is not in sync, so its own count may be too low for its side. That side's primary
	// has at least the writes that its epoch began with, even if it has not learned of its role
	// yet.
	if !m.View.Host(m.Host).Current {
		own = max(own, m.View.start().Writes)
	}
	return cmp.Or(cmp.Compare(p.Position.Writes, own), p.View.Epoch().compare(m.View.Epoch())) > 0
}

// yieldTo adopts the view of a peer from the winning side of a split brain, and records the split
// brain if this host may have writes to lose.
func (m *Machine) yieldTo(p *peer) {
	if m.position().Writes > 0 || m.leads() {
		m.SplitBrain = splitBrainOf(m.View, p.View)
	}
	m.install(p.View)
}

// splitBrainOf describes a split brain, given the views of its two sides. The split is dated to the
// earliest start of any epoch after their last common one.
func splitBrainOf(loser, winner *View) *SplitBrain {
	f := &SplitBrain{With: winner.Host(winner.Primary).Name}
	for i, common := range slices.Backward(winner.Epochs) {
		own := loser.find(common.EpochID)
		if own < 0 {
			continue
		}
		lost := loser.Epochs[own+1:]
		f.Time = math.MaxUint64
		for _, e := range slices.Concat(lost, winner.Epochs[i+1:]) {
			f.Time = min(f.Time, e.Start.Time)
		}
		f.Revoke = !slices.ContainsFunc(lost, func(e Epoch) bool { return e.Moved })
		break
	}
	return f
}

// Loss returns a SplitBrain if data at position p may include acknowledged writes that a later
// primary started without. Otherwise it returns nil.
func (v *View) Loss(p Position) *SplitBrain {
	for _, e := range v.Epochs {
		later := p.Epoch != EpochID{} && e.First > p.Epoch.First
		if later && e.Lossy && v.comparePositions(p, e.Start) > 0 && p.Index != e.Start.Index {
			return &SplitBrain{With: v.Host(v.Primary).Name, Time: e.Start.Time}
		}
	}
	return nil
}
