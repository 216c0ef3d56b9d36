// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"slices"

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

// A link is an order.Link .
type link struct {
	*mesh.Link
	sender  partSender
	applier applier
}

func newLink(l *mesh.Link) *link {
	return &link{Link: l, sender: partSender{wake: make(chan struct{}, 1)}, applier: newApplier()}
}

func (l *link) Send(message []byte, now bool) { l.Out.SendExpress(frameOrder, message, now) }

func (l *link) SendLong(head, body []byte) {
	if l.Version() < partsSince {
		l.Send(slices.Concat(head, body), false)
		return
	}
	l.sender.push(longMessage{head, body})
}

func (l *link) Idle() bool { return l.Out.ExpressIdle() }
