// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"cmp"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/coherence"
	"lateral/internal/mesh"
	"lateral/internal/order"
	"lateral/internal/order/stream"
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
func (p *peer) Reached() time.Time { return p.member.Reached() }

func (p *peer) Progress() order.Progress {
	m := p.member.Progress()
	kept := cmp.Or(p.Kept(), m.Received+1)
	return order.Progress{Received: m.Received, Intact: m.Intact, Gaps: m.Gaps, Kept: kept, Awaited: m.Awaited, Acked: m.Acked}
}

func (p *peer) Receive(l *mesh.Link, now int64, r mesh.Region, c *cache.Change) error {
	switch {
	case changelog.IsMark(c):
		return p.ReceiveMark(link{l}, now, c.Element.Value.Bytes)
	case r != nil && r.Mode() == coherence.Ordered:
		return p.ReceiveChange(link{l}, now, r, c)
	}
	return l.ApplyLogged(0, now, r, c)
}

// A link is an order.Link and a stream.Link.
type link struct{ *mesh.Link }

func (l link) Send(message []byte, now bool) { l.Out.SendExpress(frameOrder, message, now) }
func (l link) Idle() bool                    { return l.Out.ExpressIdle() }
func (l link) CompareIfUnlinked() bool       { return l.Member().CompareIfUnlinked() }
