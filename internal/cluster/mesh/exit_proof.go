// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"time"

	"lateral/internal/base/cache"
)

// A replica may take over immediately if the process of its primary has exited. That requires a
// proof that no network fault can fake. There are three proofs: a goodbye sent at shutdown, a
// successor with the same listener ID, and the closing of a lifeline (exit_lifeline.go).

// hasViews reports whether the sender of the hello runs a replicator.
func (h *hello) hasViews() bool { return h.Layer != nil }

// processEnded emits Events.ProcessEnded, once for each member.
func (p *Member) processEnded(proof string) {
	p.mu.Lock()
	report := p.lastHello.hasViews() && !p.exited
	p.exited = true
	p.mu.Unlock()
	if report && isLayer(p.m.layer) {
		p.m.c.Logger.Debug("the process of a peer has exited", "peer", p.Name(), "proof", proof)
		p.m.On.ProcessEnded.emit(p.Node())
	}
}

// endPredecessors emits ProcessEnded for earlier processes that listened on the same socket address
// as the peer of the new link l, according to their listener IDs. Two processes cannot share a
// listener, so the earlier one has exited. The dial address must match too, because machines
// restored from one memory image have equal listener IDs.
func (m *Mesh) endPredecessors(l *Link) {
	h, at := &l.peerHello, l.dialable()
	if h.ListenerID == "" || !isLayer(m.layer) {
		return
	}
	for _, p := range m.memberList.All() {
		p.mu.Lock()
		succeeded := p.lastHello.ListenerID == h.ListenerID && p.dialAddr == at && p.lastHello.Node != h.Node
		p.mu.Unlock()
		if succeeded {
			p.processEnded("another process listens on its port")
		}
	}
}

// Ended reports whether the member's process is known to have exited, has said goodbye, or refuses
// dials while it has no link.
func (p *Member) Ended() bool {
	if p.m.frontier.Ended(p.id) {
		return true
	}
	member, known := p.m.c.Directory.Peer(p.id)
	return known && p.Link() == nil && p.m.dialer.RefusesDials(member)
}

// noteConnected records when a dial to a member connected; a zero time records that the hellos then
// failed. member is 0 if the ID is unknown.
func (m *Mesh) noteConnected(member cache.NodeID, at time.Time) {
	if !isLayer(m.layer) || member == 0 {
		return
	}
	p := m.memberList.ensure(member)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reached = at
}

// LastConnected returns when a dial to the member last connected, or the zero time if that dial failed to
// produce a link.
func (p *Member) LastConnected() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reached
}
