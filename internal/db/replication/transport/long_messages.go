// SPDX-License-Identifier: Apache-2.0

package transport

import (
	"context"
	"encoding/binary"
	"iter"
	"math"
	"slices"
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// A long message is sent in parts, so that log records can be sent in between. The first part holds
// only the header, from which the receiver decides whether to keep the message or to skip it.
//
//	57 part   number of the message, its total size, and its next bytes up to the end of the frame
const framePart mesh.FrameType = 57

const (
	// maxUnfinishedBytes limits the bytes of a link's incomplete messages. It allows for two of the
	// largest transactions.
	maxUnfinishedBytes = math.MaxInt32
	// maxHead is how much of a refused message is kept. It is more than the header of any message.
	maxHead = 64
)

const (
	partSize = 256 << 10
	// The full buffer for a message is allocated only after 1/preallocDivisor of it has arrived, so
	// that an announced size alone cannot cause a large allocation.
	preallocDivisor = 64
)

// A longMessage is a head and a body.
type longMessage [2][]byte

// split yields the frames of a message. It rotates three buffers, so each frame stays valid while
// the next two are yielded.
func (m longMessage) split(number uint64, partSize int) iter.Seq[[]byte] {
	return func(yield func([]byte) bool) {
		head := binary.AppendUvarint(binary.AppendUvarint(nil, number), uint64(len(m[0])+len(m[1])))
		var frame, last, beforeLast []byte
		for _, half := range m {
			for piece := range slices.Chunk(half, partSize) {
				frame, last, beforeLast = beforeLast, frame, last
				frame = append(append(mesh.AppendHeader(frame[:0], framePart, len(head)+len(piece)), head...), piece...)
				if !yield(frame) {
					return
				}
			}
		}
	}
}

// A partSender queues the long messages for one link.
type partSender struct {
	wake chan struct{} // signaled when a message is queued; capacity 1

	mu    sync.Mutex // guards queue
	queue []longMessage
}

func (s *partSender) push(m longMessage) {
	s.mu.Lock()
	s.queue = append(s.queue, m)
	s.mu.Unlock()
	sleep.Wake(s.wake)
}

// next waits for the next message, and removes it from the queue. It returns an empty message once
// ctx is done.
func (s *partSender) next(ctx context.Context) (m longMessage) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for len(s.queue) == 0 && ctx.Err() == nil {
		s.mu.Unlock()
		select {
		case <-s.wake:
		case <-ctx.Done():
		}
		s.mu.Lock()
	}
	if ctx.Err() != nil {
		s.queue = nil
		return m
	}
	m = s.queue[0]
	s.queue = slices.Delete(s.queue, 0, 1)
	return m
}

// run sends the queued messages one at a time, no faster than the link accepts them.
func (s *partSender) run(ctx context.Context, out *mesh.Outbox) {
	for number := uint64(1); ctx.Err() == nil; number++ {
		for frame := range s.next(ctx).split(number, partSize) {
			if err := out.SendBulk(ctx, frame); err != nil {
				return
			}
		}
	}
}

// A partAssembler reassembles the long messages of one link. Only the link's read loop uses it.
type partAssembler struct {
	byNumber map[uint64]*incomingMessage
	bytes    int64
	// admit is called with the first part of each message, and may refuse the message. It may be
	// nil.
	admit func(head string, size int) (refusal error)
}

// An incomingMessage is a long message whose parts are being received.
type incomingMessage struct {
	size     uint64 // the total size, as announced by the first part
	received uint64
	kept     []byte // everything received so far, or only the head if the message is refused
	refusal  error
}

// add adds a part to its message. It returns the message if it is complete, and otherwise nil.
func (p *partAssembler) add(part string) (complete *incomingMessage, err error) {
	in := valuecodec.Reader{Rest: part}
	number, size := in.Uvarint64(), in.Uvarint64()
	a := p.byNumber[number]
	first := a == nil
	if first {
		a = &incomingMessage{size: size}
	}
	p.bytes += int64(len(in.Rest))
	a.received += uint64(len(in.Rest))
	if in.Rest == "" || size > maxUnfinishedBytes || p.bytes > maxUnfinishedBytes || size != a.size || a.received > size {
		return nil, mesh.ProtocolErrorf("order: a part that fits no message")
	}
	// The parts of a refused message are only counted, but its head is kept so that the refusal can
	// be answered.
	if first && p.admit != nil {
		a.refusal = p.admit(in.Rest, int(size))
	}
	if a.refusal == nil {
		a.keep(in.Rest)
	} else if first {
		a.kept = []byte(in.Rest[:min(len(in.Rest), maxHead)])
	}
	if a.received == size {
		delete(p.byNumber, number)
		p.bytes -= int64(size)
		return a, nil
	}
	if p.byNumber == nil {
		p.byNumber = map[uint64]*incomingMessage{}
	}
	p.byNumber[number] = a
	return nil, nil
}

func (a *incomingMessage) keep(part string) {
	if uint64(len(a.kept)) >= a.size/preallocDivisor && uint64(cap(a.kept)) < a.size {
		a.kept = borrow.Append(make([]byte, 0, a.size), borrow.String(a.kept))
	}
	a.kept = append(a.kept, part...)
}

func (t *layer) receivePart(l *mesh.Link, p *mesh.Payload) error {
	a, err := t.partsOf(l).add(p.Rest)
	if a == nil {
		p.Rest = ""
		return err
	}
	p.Rest = borrow.String(a.kept)
	if a.refusal == nil {
		return t.deliver(l, p, t.replicator.Receive)
	}
	return t.deliver(l, p, func(from cache.NodeID, head string) error { return t.replicator.ReceiveRefused(from, head, a.refusal) })
}
