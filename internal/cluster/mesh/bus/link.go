// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"encoding/binary"
	"math"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// These are the bus's frame types, which are part of the wire format.
const (
	frameBus mesh.FrameType = 74
	frameAck mesh.FrameType = 75
)

// A link is the state of the bus for one link of a mesh.
type link struct {
	Link *mesh.Link
	bus  *Bus
	peer *peer // nil on a link to another endpoint of this node; set before the link's loops run

	// Only the read loop uses these fields.
	decoder decoder
	message uint64 // number of the last message received on this link
}

// Attach lets the bus use the links of a mesh. No mesh of the node may be running yet.
func (b *Bus) Attach(m *mesh.Mesh) {
	b.meshes = append(b.meshes, m)
	of := mesh.PerLink(m, func(l *mesh.Link) *link {
		return &link{Link: l, bus: b, decoder: decoder{canReceive: b.config.CanReceive}}
	})
	m.Handle(
		mesh.Frame{Type: frameBus, Name: "bus", Needs: cache.FullPeer, Receive: mesh.With(of, (*link).receive), Refuse: mesh.With(of, (*link).refuse)},
		mesh.Frame{Type: frameAck, Name: "bus-ack", Needs: cache.AnyPeer, Receive: mesh.With(of, (*link).receiveAck)},
	)
	m.On.LinkUp.Add(func(l *mesh.Link) {
		if l.Process().Node != m.Config().Node {
			b.linkUp(of(l))
		}
	})
	m.On.LinkEnding.Add(func(l *mesh.Link) { b.linkEnding(of(l)) })
	m.On.Goodbye.Add(func(g mesh.Goodbye) { *g.Messages = of(g.Link).lastPublished() })
	m.On.Unlinked.Add(b.unlinked)
	m.On.ProcessEnded.Add(b.processEnded)
	m.On.AfterChanges.Add(func(w *mesh.Writer, buf []byte) []byte { return of(w.Link()).appendFrame(buf) })
}

// isSendLink reports whether this node sends the peer's stream on this link.
func (l *link) isSendLink() bool { return l.peer != nil && l.peer.links[0] == l }

func (l *link) appendFrame(buf []byte) []byte {
	l.bus.mu.Lock()
	defer l.bus.mu.Unlock()
	p := l.peer
	if !l.isSendLink() || p.encoder.sent == len(p.queue) {
		return buf
	}
	from := len(buf)
	buf = p.encoder.append(mesh.AppendHeader(buf, frameBus, 0), p.queue)
	mesh.AppendHeader(buf[:from], frameBus, len(buf)-from-mesh.HeaderSize)
	return buf
}

func (l *link) receiveAck(in *mesh.Payload) error {
	n, p := in.Uvarint64(), l.peer
	l.bus.mu.Lock()
	defer l.bus.mu.Unlock()
	if !l.isSendLink() || n > uint64(p.encoder.sent) {
		return mesh.ProtocolErrorf("an acknowledgement of records that were not sent")
	}
	clear(p.queue[:n])
	p.queue = p.queue[n:]
	if len(p.queue) == 0 {
		p.queue = nil // release the array, which a burst may have made large
	}
	p.encoder.sent -= int(n)
	p.unackedFor, p.suspected = 0, false
	p.reconcileSubscription()
	l.bus.wake()
	return nil
}

func (l *link) receive(in *mesh.Payload) error { return l.read(in, l.handle) }

// read decodes the records in a frame, passes each complete record to take, and then acknowledges
// them.
func (l *link) read(in *mesh.Payload, take func(*record) error) error {
	if l.peer == nil {
		return mesh.ProtocolErrorf("a bus frame from this node itself")
	}
	var handled uint64
	for in.Rest != "" {
		r, whole, err := l.decoder.next(&in.Reader)
		if whole {
			err = take(&r)
			handled++
		}
		if err != nil {
			return err
		}
	}
	if handled > 0 {
		l.Link.Out.SendExpress(frameAck, binary.AppendUvarint(nil, handled), true)
	}
	return nil
}

func (l *link) handle(r *record) error {
	// The message was skipped for lack of memory, and even its topic was too large to keep. Any
	// subscriber may have missed it, so treat it as a loss notice.
	if r.skipped && r.name == "" {
		r.name = lossTopic.encode()
	}
	topic, isTopic := decodeTopic(r.name)
	needsTopic := r.kind == subscribersRecord || r.kind == messageRecord
	if r.kind < openRecord || r.kind > holdingRecord || (needsTopic && !isTopic) {
		return mesh.ProtocolErrorf("an unknown record of the bus")
	}
	// Update the peer's state under the lock. The Server is called below, without the lock.
	server, news, fenced := l.updatePeer(r, topic)
	if r.kind == messageRecord && topic.Kind == lossNotice {
		// This is a loss notice. Relabel it, so that the switch below calls Server.Missed.
		r.kind = openRecord
	}
	if news && r.kind == messageRecord && !r.skipped {
		l.Link.CountMessages(1, 0, 0)
	}
	if !news || server == nil {
		return nil
	}
	switch id := r.number; r.kind {
	case openRecord:
		server.Missed(l.peer.host)
	case subscribersRecord:
		if l.peer.light && r.number > 0 {
			server.LightHostSubscribed(topic)
		}
	case servingRecord:
		server.Greet(func(verb, text string) { l.send(record{kind: requestRecord, name: verb, body: text}) })
	case messageRecord:
		switch {
		case fenced:
			server.Missed(l.peer.host)
		case r.skipped:
			server.Skipped(topic, l.peer.host)
		default:
			server.Deliver(topic, r.body)
		}
	case requestRecord:
		server.Handle(r.name, r.body, func(text string) {
			if id != 0 {
				l.send(record{kind: replyRecord, number: id, body: text})
			}
		})
	}
	return nil
}

func (l *link) send(r record) {
	l.bus.mu.Lock()
	defer l.bus.mu.Unlock()
	l.bus.send(l.peer, r)
}

// handleBusRequest handles a request addressed to the bus itself. It returns true if the request is
// for the Server instead.
func (b *Bus) handleBusRequest(p *peer, r *record) (forServer bool) {
	switch r.name {
	case verbOvertakes:
		b.noteOvertaking(r.body)
	case verbPing:
	case verbUnsent:
		b.send(p, record{kind: replyRecord, number: r.number, body: p.unsentAge()})
	case verbOnward:
		b.passOnward(p, r)
	case verbRecord:
		b.send(p, record{kind: replyRecord, number: r.number, body: b.beginRecord(p)})
	case verbCollect:
		b.send(p, record{kind: replyRecord, number: r.number, body: b.reportRecord(p, r.body)})
	default:
		return true
	}
	return false
}

// updatePeer applies a record to the peer's state. The first bool result reports whether the Server
// must be told about the record. The second is true while the peer's messages may be out of order
// (see fenceAll), and must be reported as missed instead of being delivered.
func (l *link) updatePeer(r *record, topic Topic) (_ Server, news, fenced bool) {
	b, p := l.bus, l.peer
	b.mu.Lock()
	defer b.mu.Unlock()
	if p.from != l && r.kind != openRecord { // Ignore records from a link that the peer's stream has moved away from.
		return nil, false, false
	}
	news = true
	switch r.kind {
	case openRecord:
		// The peer sends its stream on this link from now on, starting with all its subscribers.
		p.from, p.subscribers, p.complete = l, subscriberCounts{}, false
		restarted := p.theirStream != "" && p.theirStream != r.name // the peer had forgotten this node, and numbers its messages anew
		if restarted {
			p.received = 0
		}
		p.theirStream = strings.Clone(r.name)
		p.announced, _ = binary.Uvarint([]byte(r.body))
		// Messages were lost if the numbering restarted, or if the stream resumes beyond the last
		// message received.
		news = restarted || r.number > p.received
		l.message, p.received = r.number, max(p.received, r.number)
		if news {
			b.fenceAll()
			b.passLossOn(p)
		}
		news, p.missedSubscription = news || p.missedSubscription, false
	case subscribersRecord:
		topic.Name = strings.Clone(topic.Name)
		p.subscribers.set(topic, int(min(r.number, math.MaxInt32)))
	case holdingRecord:
		p.holding = true
	case completeRecord:
		p.complete = true
	case servingRecord:
		p.serves = true
		b.askToFlush(p)
		b.wake()
	case messageRecord:
		// After a reconnect, the peer resends unacknowledged messages. Skip those that were already
		// delivered.
		l.message++
		news = l.message > p.received
		p.received = max(p.received, l.message)
		if news && topic.Kind == lossNotice {
			b.fenceAll()
			b.passLossOn(p)
		}
	case requestRecord:
		news = b.handleBusRequest(p, r)
	case replyRecord:
		// The peer has flushed its earlier messages, so its messages can be delivered again.
		if r.number == p.fence {
			p.fence = 0
		}
		if q := b.requests[r.number]; q != nil && q.awaited[p.node] {
			q.addReply(p, r)
			b.stopAwaiting(q, p.node)
		}
	}
	return b.server, news, p.fence != 0
}
