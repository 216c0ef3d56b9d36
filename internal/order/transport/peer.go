// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"lateral/cache"
	"lateral/internal/mesh"
	"lateral/internal/order/compat/stream"
)

// A peer is the order.Peer and the mesh.Stream of a member.
type peer struct {
	*stream.Stream[mesh.Region]
	mesh   *mesh.Mesh
	member *mesh.Member
}

func (t *layer) NewStream(member *mesh.Member) mesh.Stream {
	return &peer{stream.New[mesh.Region](t.order), t.mesh, member}
}

func peerOf(l *mesh.Link) *peer { return l.Member().Stream().(*peer) }

func (p *peer) ID() cache.NodeID   { return p.member.ID() }
func (p *peer) Node() cache.NodeID { return p.member.Node() }
func (p *peer) Name() string       { return p.member.Name() }
func (p *peer) Ended() bool        { return p.member.Ended() }

// A link is an order.Link and a stream.Link.
type link struct{ *mesh.Link }

func (l link) Send(message []byte, now bool) {
	if len(message) <= maxPayload {
		l.Out.SendExpress(frameOrder, message, now)
		return
	}
	splitMessage(message, partSize, func(part []byte) { l.Out.SendExpress(framePart, part, false) })
}

func (l link) Idle() bool { return l.Out.ExpressIdle() }
