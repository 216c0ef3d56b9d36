// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// bootstrap makes the first view, unless a better founder is in sight. The best has the newest files.
//
// Several hosts get the right to found at the moment at which the last one turns up. So each first announces that
// right, and waits for the answers. Of two founders, at least one then knows of the other.
func (m *Machine) bootstrap() {
	if !m.in.Founder {
		m.founderSince = 0
	} else if m.founderSince == 0 {
		m.founderSince = m.now
	}
	unaware := func(p peer) bool { return m.isResponsive(&p) && p.Ack < m.founderSince }
	better := func(p peer) bool {
		newer := cmp.Compare(p.Position.Time, m.in.Position.Time)
		return m.isResponsive(&p) && p.Founder && cmp.Or(newer, prefer(m.self.Ephemeral, p.Ephemeral), cmp.Compare(m.self.Process, p.Process)) > 0
	}
	chosen := m.in.Founder && m.in.Loaded && !slices.ContainsFunc(m.peers, unaware) && !slices.ContainsFunc(m.peers, better)
	if (chosen || m.in.Takeover) && m.in.Idle && !m.self.Witness {
		m.install(m.firstView())
	}
}

func (m *Machine) firstView() *View {
	v := &View{Number: 1, Hosts: []Host{{Identity: m.self, Current: true, Votes: true}}, TakeoverAfter: m.config.TakeoverAfter}
	return v.withEpoch(m.Host, Epoch{EpochID: EpochID{First: 1, Process: m.self.Process}, Start: m.in.Position})
}

// join takes the view of a peer as the first. Keys from files are set aside, unless that view began with the same.
// A view that began empty has no claim to replace them, so they become a history of their own.
func (m *Machine) join(p *peer) {
	own, first := m.in.Position, p.View.Epochs[0]
	known := first.First == 1 // a view keeps only its latest epochs
	// Keys expire meanwhile, so an equal copy may have fewer than the founder had.
	same := known && first.Start.Time == own.Time && first.Start.Writes >= own.Writes
	beganEmpty := known && first.Start == Position{}
	switch {
	case !m.in.Unshared || own.Writes == 0 || same:
		m.install(p.View)
	case beganEmpty && m.in.Founder:
		m.install(m.firstView())
	default:
		m.yieldTo(p)
	}
}
