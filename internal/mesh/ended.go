// SPDX-License-Identifier: Apache-2.0

package mesh

// A follower may take over at once if the process of its primary has ended, so that needs a proof which no
// network fault can give. There are three: the goodbye of a shutdown, a successor on the same seat, and the end
// of a lifeline (lifeline.go).

// proofVersion is the first version with lifelines, and with goaway.Exits.
const proofVersion = 9

// provesEnd reports whether the sender of a hello takes part in Events.ProcessEnded.
func (h *hello) provesEnd() bool { return h.Version >= proofVersion && h.Layer != nil }

// processEnded emits Events.ProcessEnded, once for each member.
func (p *Member) processEnded(proof string) {
	p.mu.Lock()
	report := p.known.provesEnd() && !p.exited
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
	if h.Seat == "" || !isLayer(m.layer) {
		return
	}
	for _, p := range m.roster.All() {
		p.mu.Lock()
		succeeded := p.known.Seat == h.Seat && p.at == at && p.known.Node != h.Node
		p.mu.Unlock()
		if succeeded {
			p.processEnded("another process has its listener")
		}
	}
}
