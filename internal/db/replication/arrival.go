// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/role"
	"lateral/internal/base/valuecodec"
)

// All writes wait for the one that holds the gate. So what a request needs of neither data nor state is done when
// it arrives, in the read loop of its link.

// A Decoder returns Request.Decoded for a payload of up to borrow.MaxPooled bytes. It may be called concurrently.
type Decoder func(payload string) any

// Decode sets the decoder of a service.
func (e *Executor) Decode(s Service, d Decoder) { e.core.queue.decoders[s].Store(&d) }

func isRequest(message string) bool { return message != "" && message[0] == requestMessage }

// receiveRequest queues the request in a message. It keeps the message, unless that is lent.
func (e *Executor) receiveRequest(from cache.NodeID, message string, lent bool) error {
	in := valuecodec.Reader{Rest: message[1:]}
	r := &Request{executor: e}
	r.id, r.epochNumber, r.service = in.Uvarint64(), in.Uvarint64(), Service(in.Byte())
	if in.Bad != "" {
		return errMessage
	}
	decode := e.decoderOf(r.service, in.Rest)
	switch {
	case lent && decode != nil:
		r.Payload, r.pooled = append(borrow.Take(len(in.Rest)), in.Rest...), true
	case lent:
		r.Payload = bytesOf(borrow.Join("", in.Rest))
	default:
		r.Payload = bytesOf(in.Rest)
	}
	if decode != nil {
		r.Decoded = (*decode)(stringOf(r.Payload))
	}
	return e.enqueue(from, r)
}

// decoderOf returns nil for a long payload, which would keep the link from its heartbeats.
func (e *Executor) decoderOf(s Service, payload string) *Decoder {
	if s >= services || len(payload) > borrow.MaxPooled {
		return nil
	}
	return e.core.queue.decoders[s].Load()
}

func (e *Executor) enqueue(from cache.NodeID, r *Request) error {
	e.core.mu.Lock()
	defer e.core.mu.Unlock()
	m := e.memberList.members[from]
	if m == nil || m.link == nil || !m.replicates {
		return errMessage
	}
	r.from, r.link, r.node, r.light = m, m.link, m.process, m.state.Light
	r.originRoom = m.workRoom
	r.pooled = r.pooled && !r.light // its grants name their keys until they are sent
	if e.core.state.Busy {
		e.core.wake() // it is sent back
	}
	origin := e.core.roleOf(m)
	if m.received.View.Epoch() != e.core.View().Epoch() || origin == role.Removed {
		r.epochNumber = 0 // it is sent back
	}
	r.forbidden = !r.service.permits(origin)
	e.core.queue.add(executorJob{request: r})
	return nil
}
