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
	// Stream sends a packet of any size, and blocks until it is written or lost.
	Stream(ctx context.Context, to Addr, packet []byte) (written bool)
}

// A packet is messages, each after its length.
const lengthBytes = 4

func appendToPacket(b []byte, msg *message) []byte {
	at := len(b)
	b = msg.append(binary.BigEndian.AppendUint32(b, 0))
	binary.BigEndian.PutUint32(b[at:], uint32(len(b)-at-lengthBytes))
	return b
}

// decodePacket returns messages that refer to b.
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
	timer     *time.Timer     // for a flush
	due       time.Time       // of the timer
	streams   sync.WaitGroup
	streaming sync.Map // addresses to which a packet without items is being streamed
}

type packet struct {
	to     Addr
	data   []byte
	held   *message // a lazy append that follows data, and may still be extended
	size   int      // of its entries
	urgent bool
	since  time.Time // of the first flush that held it
	items  bool      // it has requests or replies, which nothing repeats
}

const (
	holdTime    = 4 * time.Millisecond // after which a flush sends a lazy message
	packetBytes = 64 << 10             // from which a packet is sent at once
)

func (o *outbox) add(to Addr, msg *message) {
	if msg.delivery != nil {
		o.streamSnapshot(to, msg)
		return
	}
	i := slices.IndexFunc(o.packets, func(p packet) bool { return p.to == to })
	if i < 0 {
		i = len(o.packets)
		o.packets = slices.Grow(o.packets, 1)[:i+1]
	}
	p := &o.packets[i]
	p.to, p.urgent, p.items = to, p.urgent || !msg.lazy, p.items || msg.hasItems()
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

// sendUrgent sends the urgent packets.
func (o *outbox) sendUrgent() {
	for i := len(o.packets) - 1; i >= 0; i-- {
		if o.packets[i].urgent {
			o.send(i)
		}
	}
}

// flush ends a step. The timer is set a little later than a held packet is due: under load another
// step comes first and postpones it, so that no thread is woken.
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
	if !items { // Raft repeats what is not confirmed, so copies would pile up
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

// streamSnapshot sends a whole snapshot, and reports the outcome to the leader.
func (o *outbox) streamSnapshot(to Addr, msg *message) {
	if _, busy := o.streaming.LoadOrStore(to, true); busy {
		msg.delivery.Store(deliveryLost)
		return
	}
	o.streams.Go(func() {
		defer o.streaming.Delete(to)
		if o.transport.Stream(o.ctx, to, appendToPacket(nil, msg)) {
			msg.delivery.Store(deliveryWritten)
		} else {
			msg.delivery.Store(deliveryLost)
		}
	})
}
