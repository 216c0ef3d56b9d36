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
	// Send queues a copy of packet without blocking. It returns false if the packet has to be sent
	// with Stream instead.
	Send(to Addr, packet []byte) bool
	// Stream sends a packet of any size, and blocks until it is written or lost.
	Stream(ctx context.Context, to Addr, packet []byte) (written bool)
}

// lengthBytes is the size of a message's length prefix. A packet is a sequence of length-prefixed
// messages.
const lengthBytes = 4

func appendToPacket(b []byte, msg *message) []byte {
	at := len(b)
	b = msg.append(binary.BigEndian.AppendUint32(b, 0))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-lengthBytes))
	return b
}

// decodePacket appends an event for each message in the packet b. The messages alias b.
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

// An outbox batches the messages of a step into one packet per peer.
type outbox struct {
	transport Transport
	ctx       context.Context // the context passed to Run
	packets   []packet        // the spare capacity of this slice holds buffers for reuse
	timer     *time.Timer     // wakes Run to flush delayed packets
	due       time.Time       // when timer fires
	streams   sync.WaitGroup
	// streaming is the set of peer addresses to which a large packet is being
	// streamed. Packets with requests or replies are not tracked.
	streaming sync.Map
}

// A packet holds the unsent messages for one peer.
type packet struct {
	to   Addr
	data []byte
	// held is a Raft append that may be delayed. It is not encoded into data yet, so that later
	// appends can be merged into it.
	held   *message
	size   int // bytes of the entries in held
	urgent bool
	since  time.Time // time of the first flush that delayed this packet
	items  bool      // the packet has requests or replies, which are never retransmitted
}

const (
	holdTime    = 4 * time.Millisecond // how long flush delays an append that no request is waiting for
	packetBytes = 64 << 10             // size from which a packet is sent immediately
)

// add buffers msg in the packet for the peer to.
func (o *outbox) add(to Addr, msg *message) {
	i := slices.IndexFunc(o.packets, func(p packet) bool { return p.to == to })
	if i < 0 {
		i = len(o.packets)
		o.packets = slices.Grow(o.packets, 1)[:i+1]
	}
	p := &o.packets[i]
	p.to, p.urgent, p.items = to, p.urgent || !msg.lazy, p.items || msg.hasItems()
	// Merge consecutive appends where possible.
	if p.held == nil || !p.held.extend(msg) {
		p.encodeHeld()
		p.held = msg
	}
	for _, e := range msg.raft.GetEntries() {
		p.size += len(e.Data)
	}
	if !msg.lazy {
		p.encodeHeld()
	}
	if len(p.data)+p.size >= packetBytes {
		o.send(i)
	}
}

func (m *message) hasItems() bool {
	return len(m.items) > 0 || m.inner != nil && len(m.inner.items) > 0
}

func (p *packet) encodeHeld() {
	if p.held != nil {
		p.data, p.held, p.size = appendToPacket(p.data, p.held), nil, 0
	}
}

// sendUrgent sends the packets that contain a message that must not be delayed.
func (o *outbox) sendUrgent() {
	for i := len(o.packets) - 1; i >= 0; i-- {
		if o.packets[i].urgent {
			o.send(i)
		}
	}
}

// flush is called at the end of a step. It sends urgent packets, and packets that have been delayed
// for holdTime.
//
// The timer for the remaining packets is set slightly later than they are due. Under load, another
// step then sends them first and resets the timer, so no thread has to be woken.
func (o *outbox) flush() {
	if o.sendUrgent(); len(o.packets) == 0 {
		return
	}
	now := time.Now()
	oldest := now
	for i := len(o.packets) - 1; i >= 0; i-- {
		switch p := &o.packets[i]; {
		case p.since.IsZero():
			p.since = now
		case now.Sub(p.since) >= holdTime:
			o.send(i)
		case p.since.Before(oldest):
			oldest = p.since
		}
	}
	if due := oldest.Add(holdTime + holdTime/4); len(o.packets) > 0 && !due.Equal(o.due) {
		o.due = due
		o.timer.Reset(due.Sub(now))
	}
}

func (o *outbox) send(i int) {
	p, last := &o.packets[i], len(o.packets)-1
	p.encodeHeld()
	var spare []byte
	if data := p.data; !o.transport.Send(p.to, data) {
		o.stream(p.to, p.items, data)
	} else {
		spare = p.data[:0]
	}
	o.packets[i] = o.packets[last]
	o.packets[last], o.packets = packet{data: spare}, o.packets[:last]
}

func (o *outbox) stream(to Addr, items bool, data []byte) {
	// If the packet has no requests or replies, drop it while an earlier one is still being
	// streamed to this peer. Raft retransmits unacknowledged messages, so duplicates would
	// otherwise pile up.
	if !items {
		if _, busy := o.streaming.LoadOrStore(to, true); busy {
			return
		}
	}
	o.streams.Go(func() {
		o.transport.Stream(o.ctx, to, data)
		if !items {
			o.streaming.Delete(to)
		}
	})
}
