// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"context"
	"encoding/binary"
	"slices"
	"sync"
	"time"
)

// A Transport delivers packets to Group.Receive of other processes, at most once each.
type Transport interface {
	// Send copies a packet without blocking. It returns false if that needs Stream.
	Send(to Addr, packet []byte) bool
	// Stream sends a packet of any size, and blocks until it is sent or lost.
	Stream(ctx context.Context, to Addr, packet []byte)
}

// A packet is messages, each after its length.
const lengthBytes = 4

func appendToPacket(b []byte, msg *message) []byte {
	at := len(b)
	b = msg.append(binary.BigEndian.AppendUint32(b, 0))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-lengthBytes))
	return b
}

func decodePacket(events []event, from Addr, b []byte) ([]event, error) {
	for len(b) > 0 {
		if len(b) < lengthBytes || uint64(binary.BigEndian.Uint32(b)) > uint64(len(b)-lengthBytes) {
			return nil, errMalformed
		}
		end := lengthBytes + int(binary.BigEndian.Uint32(b))
		msg, err := decode(b[lengthBytes:end:end])
		if err != nil || addrOf(msg.from) != from {
			return nil, errMalformed
		}
		events, b = append(events, event{message: msg}), b[end:]
	}
	return events, nil
}

// An outbox gathers the messages of a step in one packet per peer.
type outbox struct {
	transport Transport
	ctx       context.Context // of Run
	packets   []packet        // beyond its length are buffers for reuse
	holding   bool            // timer runs
	timer     *time.Timer     // release is due
	streams   sync.WaitGroup
	streaming sync.Map // addresses to which a packet without items is being streamed
}

type packet struct {
	to     Addr
	data   []byte
	urgent bool
	aged   bool // it has been through a release
	items  bool // it has requests or replies, which nothing repeats
}

const (
	holdTime    = 2 * time.Millisecond // between releases; a lazy message waits for two at most
	packetBytes = 64 << 10             // from which a packet is sent at once
)

func (o *outbox) add(to Addr, msg *message) {
	if msg.state != nil {
		o.stream(to, false, func() []byte { return appendToPacket(nil, msg) })
		return
	}
	i := slices.IndexFunc(o.packets, func(p packet) bool { return p.to == to })
	if i < 0 {
		i = len(o.packets)
		o.packets = slices.Grow(o.packets, 1)[:i+1]
	}
	p := &o.packets[i]
	*p = packet{to, appendToPacket(p.data, msg), p.urgent || !msg.lazy, p.aged, p.items || len(msg.items) > 0}
	if len(p.data) >= packetBytes {
		o.send(i)
	}
}

// flush sends the urgent packets.
func (o *outbox) flush() {
	for i, p := range slices.Backward(o.packets) {
		if p.urgent {
			o.send(i)
		}
	}
	if len(o.packets) > 0 && !o.holding {
		o.holding = true
		o.timer.Reset(holdTime)
	}
}

// release makes the packets urgent that were there at the last release. Under load none gets so old.
func (o *outbox) release() {
	o.holding = false
	for i := range o.packets {
		p := &o.packets[i]
		p.urgent, p.aged = p.aged, true
	}
}

func (o *outbox) send(i int) {
	p, last := o.packets[i], len(o.packets)-1
	var spare []byte
	if !o.transport.Send(p.to, p.data) {
		o.stream(p.to, p.items, func() []byte { return p.data })
	} else {
		spare = p.data[:0]
	}
	o.packets[i] = o.packets[last]
	o.packets[last], o.packets = packet{data: spare}, o.packets[:last]
}

func (o *outbox) stream(to Addr, items bool, encode func() []byte) {
	if !items { // Raft repeats what is not confirmed, so copies would pile up
		if _, busy := o.streaming.LoadOrStore(to, true); busy {
			return
		}
	}
	o.streams.Go(func() {
		if o.transport.Stream(o.ctx, to, encode()); !items {
			o.streaming.Delete(to)
		}
	})
}
