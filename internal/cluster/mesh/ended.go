// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"time"

	"lateral/cache"
)

// A follower may take over at once if the process of its primary has ended, so that needs a proof which no
// network fault can give. There are three: the goodbye of a shutdown, a successor on the same seat, and the end
// of a lifeline (lifeline.go).

// viewVersion is the first version with views, lifelines, goaway.Exits and a SharedClock.
const viewVersion = 9

// hasViews reports whether the sender of a hello has an order, and a build that knows views.
func (h *hello) hasViews() bool { return !h.predatesViews() && h.Layer != nil }

// processEnded emits Events.ProcessEnded, once for each member.
func (p *Member) processEnded(proof string) {
	p.mu.Lock()
	report := p.lastHello.hasViews() && !p.exited
	p.exited = true
	p.mu.Unlock()
	if report && isLayer(p.m.layer) {
		p.m.c.Logger.Debug("the process of a peer has ended", "peer", p.Name(), "proof", proof)
		p.m.On.ProcessEnded.emit(p.Node())
	}
}

// endPredecessors reports the processes whose listener the peer of a new link has now. The address must match
// too, because machines that are restored from one memory image have equal seats.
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
			p.processEnded("another process has its listener")
		}
	}
}

// Ended reports whether its process is known to have ended, or has said goodbye.
func (p *Member) Ended() bool {
	if p.m.frontier.Ended(p.id) {
		return true
	}
	member, known := p.m.c.Directory.Peer(p.id)
	return known && p.Link() == nil && p.m.dialer.RefusesDials(member)
}

// noteConnected records the progress of a dial. member is 0 if that is not known.
func (m *Mesh) noteConnected(member cache.NodeID, at time.Time) {
	if !isLayer(m.layer) || member == 0 {
		return
	}
	p := m.memberList.ensure(member)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.reached = at
}

// Reached returns when a dial to it last connected, or the zero time if no link has come of that.
func (p *Member) Reached() time.Time {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reached
}
