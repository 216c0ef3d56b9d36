// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"slices"
)

// A SplitBrain describes a branch that has given way to another.
type SplitBrain struct {
	With   string `json:"with"`             // the primary of the other
	Time   uint64 `json:"time,omitempty"`   // of the last version that they share; 0 if they are unrelated
	Revoke bool   `json:"revoke,omitempty"` // its deletions were made by the cluster's own clients
}

// comparePeerViews takes the views of others. It reports whether the primary of another branch is there.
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
			m.Host = HostID(m.self.Process) & MaxHostID
			m.self.ID, m.epochEnded = m.Host, m.leads()
		}
	}
	return rival
}

// compareRelatedView decides between the view of this host and another.
func (m *Machine) compareRelatedView(p *peer) (rival bool) {
	behind, contested := m.View.descendsFrom(p.View)
	if behind && !contested {
		return false
	}
	ahead, contested := p.View.descendsFrom(m.View)
	primary := m.peer(m.View.Epoch().Process)
	hasMore := m.leads() || m.SplitBrain != nil || (m.hasData() && !p.View.Contains(m.position()))
	switch {
	case p.View.HasRemoved(m.Host), ahead && !contested:
		m.install(p.View)
	case m.followsLivePrimary(): // the primary decides
	case ahead && (!hasMore || p.View.Epoch().Process == m.self.Process):
		m.install(p.View)
	case p == primary && !behind, m.losesTo(p):
		m.yieldTo(p)
	default: // the counts stand still until one side has given way
		return m.leads() && p.View.Epoch().Process == p.Process && !p.Over
	}
	return false
}

// followsLivePrimary reports whether this host follows a primary that runs.
func (m *Machine) followsLivePrimary() bool {
	primary := m.peer(m.View.Epoch().Process)
	return m.isResponsive(primary) && primary.View.Epoch() == m.View.Epoch() && !m.epochEnded
}

// compareUnrelatedView decides between two clusters that were founded apart. Their counts of writes do not say which one the
// operator wants, so the smaller one only stops serving. A history gives way by itself if it is empty, or if neither
// has a lasting host, and so neither a disk nor an operator.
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

// isApart reports whether the cluster of this host serves nothing, because a larger unrelated one is there.
func (m *Machine) isApart() bool {
	return m.apart || (m.followsLivePrimary() && m.peer(m.View.Epoch().Process).Apart)
}

// losesTo compares with a count that the other branch has announced. Counts only grow, so at most one gives way.
func (m *Machine) losesTo(p *peer) bool {
	if !p.View.Host(p.ID).Current || p.Position.Epoch == (EpochID{}) {
		return false
	}
	if p.Ephemeral && p.Stopping { // its copy ends before it could refill this one
		return false
	}
	own := m.in.Position.Writes
	if !m.View.Host(m.Host).Current { // its primary has more, also before it has learned of its role
		own = max(own, m.View.start().Writes)
	}
	return cmp.Or(cmp.Compare(p.Position.Writes, own), p.View.Epoch().compare(m.View.Epoch())) > 0
}

func (m *Machine) yieldTo(p *peer) {
	if m.position().Writes > 0 || m.leads() {
		m.SplitBrain = splitBrainOf(m.View, p.View)
	}
	m.install(p.View)
}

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

// Loss returns a Fork if a copy may have answered writes with which a later primary did not begin, and else nil.
func (v *View) Loss(p Position) *SplitBrain {
	for _, e := range v.Epochs {
		later := p.Epoch != EpochID{} && e.First > p.Epoch.First
		if later && e.Lossy && v.comparePositions(p, e.Start) > 0 && p.Index != e.Start.Index {
			return &SplitBrain{With: v.Host(v.Primary).Name, Time: e.Start.Time}
		}
	}
	return nil
}
