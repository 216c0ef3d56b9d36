// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// found makes the first view, unless a better founder is in sight.
func (m *Machine) found() {
	better := func(p peer) bool {
		return m.hears(&p) && p.Founder && cmp.Or(prefer(m.self.Ephemeral, p.Ephemeral), cmp.Compare(m.self.Process, p.Process)) > 0
	}
	chosen := m.in.Founder && m.in.Loaded && !slices.ContainsFunc(m.peers, better)
	if (chosen || m.in.Takeover) && m.in.Idle && !m.self.Witness {
		m.install(m.firstView())
	}
}

func (m *Machine) firstView() *View {
	v := &View{Number: 1, Hosts: []Host{{Identity: m.self, Current: true, Votes: true}}, TakeoverAfter: m.config.TakeoverAfter}
	return v.withEpoch(m.Host, Epoch{EpochID: EpochID{First: 1, Process: m.self.Process}, Start: m.in.Position})
}

// join takes the first view. Data from files without one counts as a branch.
func (m *Machine) join(p *peer) {
	switch {
	case !m.in.Unshared || m.in.Position.Writes == 0:
		m.install(p.View)
	case m.in.Founder:
		m.install(m.firstView())
	default:
		m.giveWay(p)
	}
}
