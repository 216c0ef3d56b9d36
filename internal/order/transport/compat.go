// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"cmp"
	"context"
	"encoding/binary"
	"time"

	"lateral/cache"
	"lateral/internal/changelog"
	"lateral/internal/coherence"
	"lateral/internal/mesh"
	"lateral/internal/order"
	"lateral/internal/order/compat/stream"
)

// Beside c582e3b the primary's changes travel in the mesh's log, between marks. Relays and comparisons level the log
// of a lost primary.

// appendStable appends a stable frame if there is news.
func (t *layer) appendStable(l *mesh.Link, buf []byte) []byte {
	state, stable := t.stateOf(l), t.order.Stable()
	if !state.ordered || stable == state.stable {
		return buf
	}
	state.stable = stable
	return binary.BigEndian.AppendUint64(mesh.AppendHeader(buf, frameStable, 8), stable)
}

func receiveStable(l *mesh.Link, p *mesh.Payload) error {
	peerOf(l).SetStable(p.Uint64())
	return nil
}

// Relay takes the lock of the stream in a goroutine, as that comes before the locks of its caller.
func (p *peer) Relay(to order.Link, from uint64) {
	p.mesh.Go(func(context.Context) {
		var frames [][]byte
		for _, r := range p.Relays(p.ID(), from) {
			frames = append(frames, mesh.AppendFrame(nil, frameRelay, r.Encode()))
		}
		to.(*link).Out.SendOrdered(frames)
	})
}

func receiveRelay(l *mesh.Link, p *mesh.Payload) error {
	r := stream.ReadRelay(&p.Reader)
	if err := p.Err(); err != nil {
		return err
	}
	return l.ApplyRelayed(r.Primary, r.Names, r.First, r.Records)
}

func (p *peer) Compare() (done func() bool) { return p.member.Compare() }

func (t *layer) Defer(l *mesh.Link, r mesh.Region, c cache.Change) bool {
	writer, leads := t.order.Leader(c.Element.Stamp.Node).(*peer)
	if !leads {
		return false
	}
	return writer.Defer(streamLink{l}, r, &c, writer.member.Intact)
}

// Release starts a goroutine for the same reason as Relay.
func (p *peer) Release(all bool) {
	if !p.Defers() && (!all || p.Kept() == 0) {
		return
	}
	c := p.mesh.Config()
	p.mesh.Go(func(context.Context) { p.ReleaseEarly(c.Now, c.LinkTimeout, all) })
}

// A linkState belongs to the link's write loop, once the link is up.
type linkState struct {
	ordered bool   // the peer has an order
	stable  uint64 // in the last stable frame

}

// appendMark appends a mark to the log: a removal without a version, which no node applies.
func (t *layer) appendMark(mark string) {
	c := cache.Change{Op: cache.Remove, Region: t.mesh.Supervisor().OrderedRegions()[0], More: true}
	c.Element.Value.Bytes = mark
	if mark == order.BeginMark {
		t.mesh.Config().Log.Group(true)
	}
	t.mesh.Append(&c)
	if order.IsEndMark(mark) {
		t.mesh.Config().Log.Group(false)
	}
}

func (t *layer) overdue(change uint64, waited time.Duration, late []order.Peer) {
	var members []*mesh.Member
	for _, p := range late {
		members = append(members, p.(*peer).member)
	}
	t.mesh.Supervisor().Overdue(change, waited, members)
}

func (t *layer) Advanced() { t.order.Advanced() }

func (t *layer) Lacking() string { return t.order.Lacking() }

func (p *peer) Progress() order.Progress {
	m := p.member.Progress()
	kept := cmp.Or(p.Kept(), m.Received+1)
	return order.Progress{Received: m.Received, Intact: m.Intact, Gaps: m.Gaps, Kept: kept, Awaited: m.Awaited, Acked: m.Acked}
}

func (p *peer) Receive(l *mesh.Link, now int64, r mesh.Region, c *cache.Change) error {
	switch {
	case changelog.IsMark(c):
		return p.ReceiveMark(streamLink{l}, now, c.Element.Value.Bytes)
	case r != nil && r.Mode() == coherence.Ordered:
		return p.ReceiveChange(streamLink{l}, now, r, c)
	}
	return l.ApplyLogged(0, now, r, c)
}

func (p *peer) Reached() time.Time { return p.member.Reached() }

// A streamLink is a stream.Link. That of a relay has no connection, and no state of this package.
type streamLink struct{ *mesh.Link }

func (l streamLink) CompareIfUnlinked() bool { return l.Member().CompareIfUnlinked() }
