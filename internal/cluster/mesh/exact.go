// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"context"
	"net"
	"slices"
	"sync"
	"unsafe"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// Messages of exact regions (package consensus) are opaque here, and are sent only to peers whose
// hello names the region. An exact frame has a byte from this list, the region, and the message or
// a part of it. Whole messages may come between the parts of another.
const (
	exactWhole = iota
	exactFirst
	exactMiddle
	exactLast
)

const (
	maxWhole  = 512 << 10 // of a message in one frame
	exactPart = 64 << 10
	maxExact  = 1<<31 - 1 - maxMessage // a snapshot of the largest region
)

// An ExactLink is the link to a peer that holds an exact region.
type ExactLink struct {
	Node   cache.NodeID
	l      *Link
	region string
}

// LocalAddr returns the address of this node's end of the link.
func (x ExactLink) LocalAddr() net.Addr { return x.l.conn.LocalAddr() }

// ExactLinks returns the links to the peers of an exact region.
func (r *MemberList) ExactLinks(region string) (links []ExactLink) {
	for _, l := range r.Links() {
		if slices.Contains(l.peerHello.Exact, region) {
			links = append(links, ExactLink{cache.NodeID(l.peerHello.Node), l, region})
		}
	}
	return links
}

// frame overwrites b.
func (x ExactLink) frame(b []byte, kind byte, data []byte) []byte {
	b = slices.Grow(b[:0], HeaderSize+3+len(x.region)+len(data))[:HeaderSize]
	b = append(valuecodec.AppendText(append(b, kind), x.region), data...)
	AppendHeader(b[:0], frameExact, len(b)-HeaderSize)
	return b
}

// Send writes or queues a message, unless it is too large or the queue is full.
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

// Stream sends a message in parts, between which other frames pass. It reports whether the link
// has taken them all.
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
		message = unsafe.Slice(unsafe.StringData(s.Rest), len(s.Rest)) // a copy of the frame, which is only read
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
