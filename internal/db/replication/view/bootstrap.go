// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"slices"
)

// bootstrap creates the first view of a new cluster, unless a better founder is known. The best
// founder is the host with the newest files.
//
// Several hosts can become eligible at the same moment, namely when the last expected host appears.
// So each host first announces that it is eligible, and waits until its peers have acknowledged
// that. Of any two founders, at least one then knows about the other.
func (m *Machine) bootstrap() {
	if !m.in.Founder {
		m.founderSince = 0
	} else if m.founderSince == 0 {
		m.founderSince = m.now
	}
	// Wait longer than DownAfter for a silent peer, because overlooking it would create a second cluster.
	mayRun := func(p peer) bool {
		return m.isResponsive(&p) || (p.heardAt != 0 && !p.ended && m.now-p.heardAt < m.config.Lease)
	}
	unaware := func(p peer) bool { return mayRun(p) && p.Ack < m.founderSince }
	better := func(p peer) bool {
		newer := cmp.Compare(p.Position.Time, m.in.Position.Time)
		return mayRun(p) && p.Founder && cmp.Or(newer, prefer(m.self.Ephemeral, p.Ephemeral), cmp.Compare(m.self.Process, p.Process)) > 0
	}
	chosen := m.in.Founder && m.in.Loaded && !slices.ContainsFunc(m.peers, unaware) && !slices.ContainsFunc(m.peers, better)
	if (chosen || m.in.Takeover) && m.in.Idle && !m.self.Witness {
		m.installOwn(m.firstView())
	}
}

func (m *Machine) firstView() *View {
	v := &View{Number: 1, Hosts: []Host{{Identity: m.self, Current: true, Votes: true}}, TakeoverAfter: Never}
	return v.withEpoch(m.Host, Epoch{EpochID: EpochID{First: 1, Process: m.self.Process}, Start: m.in.Position})
}

// join adopts a peer's view as this host's first view. What happens to keys that this host has
// loaded from its own files depends on how the peer's cluster began:
//
//   - If it began with the same data, the host simply joins.
//   - If it began empty, it must not replace those keys. The host creates a separate cluster, if it
//     may.
//   - Otherwise the keys are saved to files and discarded.
func (m *Machine) join(p *peer) {
	own, first := m.in.Position, p.View.Epochs[0]
	// A view keeps only its latest epochs, so the first one may be gone.
	known := first.First == 1
	// Check whether the cluster began with the same files. Writes is the key count here, and may be
	// lower on this host because keys have expired since.
	same := known && first.Start.Time == own.Time && first.Start.Writes >= own.Writes
	beganEmpty := known && first.Start == Position{}
	switch {
	case !m.in.Unshared || own.Writes == 0 || same:
		m.install(p.View)
	case beganEmpty && m.in.Founder:
		m.install(m.firstView())
	default:
		m.discardFor(p)
	}
}
