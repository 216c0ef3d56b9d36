// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"

	"lateral/cache"
)

// A spoke is a light host whose regions are all ordered. There may be hundreds, and they have nothing to exchange, so
// they do not link with each other: a spoke dials all other members, and their rows omit the other spokes.
//
// It neither makes nor takes changes of the mesh's log, so no member has to account for it. It is in no frontier, and
// has none of its own. No one dials it, and the end of its link counts as its goodbye. It listens only so that the end
// of its process can be proven (lifeline.go).

// IsLightPeer reports whether the peer is a spoke.
func (l *Link) IsLightPeer() bool { return l.peerHello.LightPeer }

// isDialled reports whether other members look for this one.
func (i *identity) isDialled() bool { return i.Port != 0 && !i.LightPeer }

// isCounted reports whether the two ends of a link are members of each other's frontier.
func (l *Link) isCounted() bool { return !l.ownHello.LightPeer && !l.peerHello.LightPeer }

// isCounted is that of its links. It is true of a member that has had none, except on a spoke. p may be nil.
func (m *Mesh) isCounted(p *Member) bool {
	if m.c.LightPeer || p == nil {
		return !m.c.LightPeer
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.lastHello.LightPeer
}

// hides reports whether the entry of a row is kept from the peer.
func (l *Link) hides(s *memberInfo) bool {
	return s.LightPeer && l.IsLightPeer() && s.ID != l.peerHello.ID
}

// dropUnlisted makes a spoke forget the members that its peers have forgotten, which others learn from the frontier.
// One without any link keeps all, as it has no other way back.
func (m *Mesh) dropUnlisted() {
	if !m.c.LightPeer {
		return
	}
	peers := m.memberList.Linked()
	if len(peers) == 0 {
		return
	}
	for _, id := range m.unmentioned(peers) {
		m.c.Directory.Ended(id)
	}
}

// withoutOtherLightPeers filters the members in the status of a spoke. Two spokes are linked if an invitation or a host
// of 7ef80dee has named one to the other. The rows omit that spoke, so the status would report its other links as missing.
func (m *Mesh) withoutOtherLightPeers(members []cache.Member) []cache.Member {
	if !m.c.LightPeer {
		return members
	}
	for _, l := range m.memberList.Links() {
		members = slices.DeleteFunc(members, func(o cache.Member) bool { return l.IsLightPeer() && o.ID == l.peer.id.String() })
	}
	return members
}

// isKnownLightPeer reports whether a link or a peer has shown a member to be a spoke.
func (m *Mesh) isKnownLightPeer(id cache.NodeID) bool {
	s, _ := m.memberInfos.get(id)
	return s.LightPeer || (!m.c.LightPeer && !m.isCounted(m.memberList.Find(id)))
}
