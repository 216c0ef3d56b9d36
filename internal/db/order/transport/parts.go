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
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/cluster/mesh"
)

// A long message travels in parts, between which the log goes on.
//
//	57 part   number of the message, its size, and its next bytes up to the end
const framePart mesh.FrameType = 57

// maxParted bounds the bytes of the unfinished messages of a link: two of the largest transactions.
const maxParted = math.MaxInt32

const (
	partSize = 256 << 10
	// partsSince is the first protocol that has parts. An earlier one is sent no message that exceeds a frame.
	partsSince = 9
	// trustedPart is how much of a message must have arrived before all of it is allocated.
	trustedPart = 64
)

// A longMessage is a head and a body.
type longMessage [2][]byte

// split yields the frames of a message. Each is valid until two more have followed it.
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

// A partSender has the long messages that wait for a link.
type partSender struct {
	wake chan struct{} // has room for one

	mu    sync.Mutex // guards queue
	queue []longMessage
}

func (s *partSender) push(m longMessage) {
	s.mu.Lock()
	s.queue = append(s.queue, m)
	s.mu.Unlock()
	sleep.Wake(s.wake)
}

// next waits for a message until ctx ends.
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

// run sends one message after the other, no faster than the link takes them.
func (s *partSender) run(ctx context.Context, out *mesh.Outbox) {
	for number := uint64(1); ctx.Err() == nil; number++ {
		for frame := range s.next(ctx).split(number, partSize) {
			if err := out.SendBulk(ctx, frame); err != nil {
				return
			}
		}
	}
}

// parts has the unfinished messages of a link. It belongs to the link's read loop.
type parts struct {
	byNumber map[uint64][]byte
	bytes    int64
	prepare  func(size int) // precedes the allocation of a whole message; may be nil
}

// add returns the message that a part completes, or "".
func (p *parts) add(part string) (message string, err error) {
	in := valuecodec.Reader{Rest: part}
	number, size := in.Uvarint64(), in.Uvarint64()
	p.bytes += int64(len(in.Rest))
	sofar := p.byNumber[number]
	if in.Rest == "" || size > maxParted || p.bytes > maxParted || uint64(len(sofar)+len(in.Rest)) > size {
		return "", mesh.ProtocolErrorf("order: a part that fits no message")
	}
	if uint64(len(sofar)) >= size/trustedPart && uint64(cap(sofar)) < size {
		if p.prepare != nil {
			p.prepare(int(min(2*size, maxParted))) // its receiver makes a copy, as a value or for a client
		}
		sofar = borrow.Append(make([]byte, 0, size), borrow.String(sofar))
	}
	sofar = append(sofar, in.Rest...)
	if uint64(len(sofar)) == size {
		delete(p.byNumber, number)
		p.bytes -= int64(size)
		return borrow.String(sofar), nil
	}
	if p.byNumber == nil {
		p.byNumber = map[uint64][]byte{}
	}
	p.byNumber[number] = sofar
	return "", nil
}

func (t *layer) receivePart(l *mesh.Link, p *mesh.Payload) (err error) {
	p.Rest, err = t.partsOf(l).add(p.Rest)
	if p.Rest == "" {
		return err
	}
	return t.deliver(l, p, t.order.Receive)
}
