// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"net"
	"slices"
	"sync"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// These are the kinds of exact frame. An exact frame holds a kind byte, the region name, and a
// whole Raft message or a part of one. Whole messages may arrive between the parts of a streamed
// message.
//
// The messages belong to package consensus and are opaque here. They are sent only to peers whose
// hello lists the region.
const (
	exactWhole = iota
	exactFirst
	exactMiddle
	exactLast
)

const (
	maxWhole  = 512 << 10 // largest message sent in a single frame
	exactPart = 64 << 10
	maxExact  = 1<<31 - 1 - maxMessage // fits a snapshot of the largest region
)

// An ExactLink is the link to a peer that holds an exact region, which is a region replicated with
// Raft.
type ExactLink struct {
	Node   cache.NodeID
	l      *Link
	region string
}

// LocalAddr returns the address of this node's end of the link.
func (x ExactLink) LocalAddr() net.Addr { return x.l.conn.LocalAddr() }

// ExactLinks returns the links to the peers that replicate the region with Raft (Mode=exact).
func (r *MemberList) ExactLinks(region string) (links []ExactLink) {
	for _, l := range r.Links() {
		if slices.Contains(l.peerHello.Exact, region) {
			links = append(links, ExactLink{cache.NodeID(l.peerHello.Node), l, region})
		}
	}
	return links
}

// frame encodes an exact frame, reusing and overwriting the memory of b.
func (x ExactLink) frame(b []byte, kind byte, data []byte) []byte {
	b = slices.Grow(b[:0], HeaderSize+3+len(x.region)+len(data))[:HeaderSize]
	b = append(valuecodec.AppendText(append(b, kind), x.region), data...)
	AppendHeader(b[:0], frameExact, len(b)-HeaderSize)
	return b
}

// Send writes or queues a message. It returns false if the message is too large or the queue is
// full.
func (x ExactLink) Send(message []byte) bool {
	if len(message) > maxWhole {
		return false
	}
	f := exactFrames.Get().(*[]byte)
	defer exactFrames.Put(f)
	*f = x.frame(*f, exactWhole, message)
	return x.l.Out.tryFrame(*f) || x.l.Out.Queue(slices.Clone(*f))
}

var exactFrames = sync.Pool{New: func() any { return new([]byte) }}

// Stream sends a large message in parts, so that other frames can be sent in between. It reports
// whether the link accepted all parts.
func (x ExactLink) Stream(ctx context.Context, message []byte) bool {
	select {
	case x.l.exactStreamLock <- struct{}{}:
		defer func() { <-x.l.exactStreamLock }()
	case <-ctx.Done():
		return false
	}
	kind := byte(exactFirst)
	for part := range slices.Chunk(message, exactPart) {
		if !x.sendPart(ctx, kind, part) {
			return false
		}
		kind = exactMiddle
	}
	return x.sendPart(ctx, exactLast, nil)
}

func (x ExactLink) sendPart(ctx context.Context, kind byte, part []byte) bool {
	select {
	case x.l.Out.bulk <- x.frame(nil, kind, part):
		x.l.Out.Wake()
		return true
	case <-x.l.done:
	case <-ctx.Done():
	}
	return false
}

func (l *Link) handleExact(s *Payload) error {
	kind, region := s.Byte(), s.TextUpTo(cache.MaxRegion)
	if s.Bad != "" || kind > exactLast || !slices.Contains(l.m.c.Exact, region) || len(l.exactParts) > maxExact {
		return ProtocolErrorf("an exact frame that is malformed, too long, or for a region that is not exact here")
	}
	var message []byte
	switch kind {
	case exactWhole:
		// s.Rest is already a copy of the frame, and the message is only read.
		message = unsafe.Slice(unsafe.StringData(s.Rest), len(s.Rest))
	case exactFirst:
		l.exactParts = []byte(s.Rest)
		return nil
	case exactMiddle:
		l.exactParts = append(l.exactParts, s.Rest...)
		return nil
	case exactLast:
		message, l.exactParts = l.exactParts, nil
	}
	if err := l.m.c.ExactMessage(region, cache.NodeID(l.peerHello.Node), message); err != nil {
		return ProtocolErrorf("exact region %s: %v", region, err)
	}
	return nil
}
