// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"cmp"

	"lateral/internal/base/cache"
)

// A peer's role determines which frames it may exchange. The Layer sets the role before the first
// frame of a link, and again when the host list changes. Each frame type declares the role that it
// requires (Frame.Needs). The read loop and the Outbox enforce this, so that the protocols do not
// have to.
//
// Any peer may exchange the frames of cache regions. Those frames can also refer to a database,
// whose data is then withheld from peers without the full role.

// SetRole sets the peer's role; it is called by the Layer. The role belongs to the peer's process,
// so it survives reconnects.
func (l *Link) SetRole(r cache.PeerRole) {
	was := cache.PeerRole(l.peer.role.Swap(int32(r)))
	if r == cache.RemovedPeer && was != r {
		l.m.c.Logger.Info("a connected host has been removed from the cluster; it is notified, and gets no access to the databases", "peer", l.Name())
	}
}

// Role returns the peer's role.
func (l *Link) Role() cache.PeerRole { return l.peer.Role() }

// Role returns the member's role, which is cache.FullPeer unless a Layer has set another. p may be nil.
func (p *Member) Role() cache.PeerRole {
	if p == nil { // the link has not been adopted yet
		return cache.FullPeer
	}
	return cmp.Or(cache.PeerRole(p.role.Load()), cache.FullPeer)
}

// Permits reports whether frames of a type are exchanged with the peer.
func (l *Link) Permits(t FrameType) bool {
	f := l.m.frames[t]
	return f == nil || l.Role() >= f.Needs
}

// receiver returns the handler for a frame from this peer: Receive if the peer's role permits the
// frame, and otherwise Refuse or a handler that drops it.
func (l *Link) receiver(f *Frame) func(*Link, *Payload) error {
	switch {
	case l.Role() >= f.Needs:
		return f.Receive
	case f.Refuse != nil:
		return f.Refuse
	}
	return func(*Link, *Payload) error { return nil }
}

// Forbids reports whether the peer's role denies it access to the keys of region r, which may be
// nil.
func (l *Link) Forbids(r Region) bool { return l.Role() < cache.FullPeer && isOrderedRegion(r) }

// IsLight reports whether the peer is a light host.
func (l *Link) IsLight() bool { return l.peerHello.Settings != nil && l.peerHello.Settings.Light }

// MayHoldReplica reports whether the peer may hold a replica of region r, which may be nil. Light hosts,
// witnesses and removed hosts hold no replica of a database.
func (l *Link) MayHoldReplica(r Region) bool {
	return (l.Role() == cache.FullPeer && !l.IsLight()) || !isOrderedRegion(r)
}
