// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"encoding/binary"

	"lateral/cache"
	"lateral/internal/mesh"
	"lateral/internal/mutant"
	"lateral/internal/order"
	"lateral/internal/order/stream"
)

// What members need to level the log of a lost primary: relays, and comparisons beside the log.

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
		to.(link).Out.SendOrdered(frames)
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
	if !leads || mutant.Off(mutant.SyncDoesNotPassTheLog) {
		return false
	}
	return writer.Defer(link{l}, r, &c, writer.member.Intact)
}

// Release starts a goroutine for the same reason as Relay.
func (p *peer) Release(all bool) {
	if !p.Defers() && (!all || p.Kept() == 0) {
		return
	}
	c := p.mesh.Config()
	p.mesh.Go(func(context.Context) { p.ReleaseEarly(c.Now, c.LinkTimeout, all) })
}
