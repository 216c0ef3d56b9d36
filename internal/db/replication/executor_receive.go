// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/role"
	"lateral/internal/base/valuecodec"
)

// Every write waits while another write holds the command lock. So the work that needs neither the
// data nor the replication state, such as decoding, is done when the request arrives, in the read
// loop of its link.

// A Decoder parses the payload of a request, and returns the value for Request.Decoded. It is used
// only for payloads of up to borrow.MaxPooled bytes, and may be called concurrently.
type Decoder func(payload string) any

// Decode sets the decoder of a service.
func (e *Executor) Decode(s Service, d Decoder) { e.core.queue.decoders[s].Store(&d) }

func isRequest(message string) bool { return message != "" && message[0] == requestMessage }

// receiveRequest parses a request message and queues the request. If lent is true, the message is
// valid only during the call, so the payload is copied. Otherwise the request refers to the
// message.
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

// decoderOf returns the decoder of a service, or nil. It also returns nil for a long payload,
// because decoding that would keep the read loop from handling heartbeats.
func (e *Executor) decoderOf(s Service, payload string) *Decoder {
	if s >= services || len(payload) > borrow.MaxPooled {
		return nil
	}
	return e.core.queue.decoders[s].Load()
}

// enqueue records the origin of a request, and adds the request to the job queue. It does not wake
// the executor; see Replicator.WorkInLoop.
func (e *Executor) enqueue(from cache.NodeID, r *Request) error {
	e.core.mu.Lock()
	defer e.core.mu.Unlock()
	m := e.memberList.members[from]
	if m == nil || m.link == nil || !m.replicates {
		return errMessage
	}
	r.from, r.link, r.node, r.light = m, m.link, m.process, m.state.Light
	r.originRoom = m.workRoom
	// The keys that a light host is allowed to cache point into the payload until they are sent, so
	// the buffer must not be reused.
	r.pooled = r.pooled && !r.light
	if e.core.state.Busy {
		// A long script is running. The reconcile pass returns the request to its origin.
		e.core.wake()
	}
	origin := e.core.roleOf(m)
	if m.received.View.Epoch() != e.core.View().Epoch() || origin == role.Removed {
		// The sender is in another epoch or has been removed. No primary has epoch number 0, so the
		// request will be returned as not run.
		r.epochNumber = 0
	}
	r.forbidden = !r.service.permits(origin)
	r.FromWitness = origin == role.Witness
	e.core.queue.add(executorJob{request: r})
	return nil
}
