// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

const (
	// A peer may be without a link for so long, and miss so many bytes, and still get all messages.
	gracePeriod  = 2 * time.Second
	maxBacklog   = 1 << 20
	recordWeight = 64

	// maxAbsent bounds the peers without a link whose numbers are remembered.
	maxAbsent = 64
)

// A peer is another process. Two nodes with several endpoints have several links.
type peer struct {
	node      cache.NodeID
	host      string
	light     bool
	lightPeer bool
	bit       uint64  // in a Receipt; sharing it only makes a wait longer
	links     []*link // this node sends on the first

	stream        string   // names the numbering of its messages
	queue         []record // not acknowledged
	silenceChecks int      // since its last acknowledgement; see silence.go
	encoder       encoder
	lastMessage   uint64   // its serial
	subscription  uint64   // the serial of the report of a new subscriber, until that is acknowledged; or 0
	published     uint64   // messages for it, also those that were dropped
	onward        []uint64 // the serials of the requests that it is still passing on to other spokes

	from               *link // on which it sends
	theirStream        string
	received           uint64 // messages
	subscribers        subscriberCounts
	complete           bool // subscribers has them all
	serves             bool
	holding            bool
	ended              bool
	missedSubscription bool   // it was not told of a new subscriber, so its next link or its end counts as a loss
	excluded           bool   // see isExcluded
	left               bool   // its last link has ended with a goodbye
	fence              uint64 // the id of the request to flush, until whose reply its messages count as missed; or 0

	// These are false while it is linked.
	owed        bool // it has not acknowledged a message for which the publisher has been answered
	owedDropped bool // it was owed some, and is sent a gap in their place

	absence *absence     // nil while it is linked, and after the grace period
	record  *topicRecord // nil unless it restarts, and all that its subscribers have missed is known
}

// An absence is the grace period after the end of a peer's last link.
type absence struct {
	link     *link
	backlog  int
	silent   bool // the link was so before its end, and the peer may have given it up
	reported bool // by the mesh, so peer.left is valid
}

func (p *peer) linked() bool { return len(p.links) > 0 }

func (p *peer) hasUnacked(r Receipt) bool {
	queued := len(p.queue) > 0 && p.queue[0].serial <= r.serial
	passing := len(p.onward) > 0 && p.onward[0] <= r.serial
	return r.peers&p.bit != 0 && p.linked() && (queued || passing)
}

func isControl(r record) bool { return r.kind != messageRecord }

// addToBacklog queues a message for the next link, if there is room.
func (p *peer) addToBacklog(r record) {
	a := p.absence
	if a == nil || p.owedDropped {
		return
	}
	p.queue = append(p.queue, r)
	a.backlog += recordWeight + r.size()
	if a.backlog > maxBacklog {
		p.dropQueue()
	}
}

func (p *peer) dropQueue() {
	p.absence.link.Link.CountMessages(0, 0, len(p.queue))
	p.queue = nil
}

func (b *Bus) peerOf(node cache.NodeID) *peer {
	for _, p := range b.peers {
		if p.node == node {
			return p
		}
	}
	return nil
}

func (b *Bus) linkUp(l *link) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if l.Link.Version() < busVersion {
		b.legacyLinks = append(b.legacyLinks, l.Link)
		return
	}
	process := l.Link.Process()
	p := b.peerOf(process.Node)
	if p == nil {
		b.forgetAbsent()
		b.lastSerial++
		b.peersCreated++
		p = &peer{bit: 1 << (b.peersCreated % 64), node: process.Node, stream: fmt.Sprint(b.lastSerial), host: process.Host, light: l.Link.IsLight(), lightPeer: l.Link.IsLightPeer()}
		b.prepareFirstLink(p, l)
		b.peers = append(b.peers, p)
	}
	l.peer, p.links, p.absence = p, append(p.links, l), nil
	p.left, p.owed, p.owedDropped = false, false, false
	if len(p.links) == 1 {
		b.openStream(p)
	}
}

func (b *Bus) forgetAbsent() {
	absent := slices.DeleteFunc(slices.Clone(b.peers), (*peer).linked)
	if len(absent) >= maxAbsent {
		b.peers = slices.DeleteFunc(b.peers, func(p *peer) bool { return p == absent[0] })
	}
}

// openStream begins the stream on a peer's first link. Its queue has only messages.
func (b *Bus) openStream(p *peer) {
	own, serves := b.own, b.server != nil
	if p.isExcluded() {
		own, serves, p.queue = subscriberCounts{}, false, nil
	}
	head := []record{{kind: openRecord, name: p.stream, number: p.published - uint64(len(p.queue))}}
	for kind, names := range own.names {
		for name, n := range names {
			head = append(head, record{kind: subscribersRecord, number: uint64(n), name: Topic{Kind(kind), name}.encode()})
		}
	}
	head = append(head, record{kind: completeRecord})
	if b.holding {
		head = append(head, record{kind: holdingRecord})
	}
	if serves {
		head = append(head, record{kind: servingRecord})
	}
	p.queue, p.encoder, p.silenceChecks = append(head, p.queue...), encoder{}, 0
	b.askToFlush(p)
	p.links[0].Link.Out.Wake()
}

func (b *Bus) linkEnding(l *link) {
	b.mu.Lock()
	defer b.mu.Unlock()
	defer b.wake()
	p := l.peer
	if p == nil {
		b.legacyLinks = slices.DeleteFunc(b.legacyLinks, func(other *mesh.Link) bool { return other == l.Link })
		return
	}
	for _, q := range b.requests {
		if q.awaited[p.node] {
			q.err = fmt.Errorf("the link with %s has ended", p.host)
			b.stopAwaiting(q, p.node)
		}
	}
	if p.from == l {
		p.from, p.subscribers, p.complete = nil, subscriberCounts{}, false
	}
	p.excluded = p.isExcluded() // while the link still shows it
	wasFirst := p.links[0] == l
	p.links = slices.DeleteFunc(p.links, func(other *link) bool { return other == l })
	if !wasFirst {
		return
	}
	p.queue = slices.DeleteFunc(p.queue, isControl)
	if p.linked() {
		b.openStream(p)
		return
	}
	if len(p.queue) > 0 {
		b.markOwed(p)
	}
	p.reconcileSubscription()
	a := &absence{link: l, silent: l.isSilent()}
	p.absence = a
	time.AfterFunc(gracePeriod, func() { b.endGrace(p, a) })
}

// unlinked notes a goodbye, which follows all messages.
func (b *Bus) unlinked(u mesh.Unlinking) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.absence != nil && p.absence.link.Link.Member() == u.Member {
			p.left, p.absence.reported = u.Left && !p.lightPeer, true // the mesh takes any end of a spoke's link for one
			b.wake()
		}
	}
}

// processEnded reports a loss if a client has subscribed after the grace period, since no gap will ever show it.
func (b *Bus) processEnded(node cache.NodeID) {
	b.mu.Lock()
	p, server := b.peerOf(node), b.server
	missed := p != nil && p.missedSubscription && p.absence == nil && !p.left
	if p != nil {
		p.ended = true
	}
	b.mu.Unlock()
	if missed && server != nil {
		server.Missed(p.host)
	}
}

func (b *Bus) endGrace(p *peer, a *absence) {
	b.mu.Lock()
	if p.absence != a {
		b.mu.Unlock()
		return
	}
	p.dropQueue()
	p.absence = nil
	// A peer that has published nothing counts too: a gap would show its first message only if it returned.
	awaitedAll := p.ended && !p.holding && !a.silent // no publisher was answered for a lost message
	harmless := !p.mayPublish() || p.left || awaitedAll
	harmless = harmless || b.recorded || p.excluded
	if !harmless {
		b.fenceAll()
	}
	b.wake()
	server := b.server
	b.mu.Unlock()
	if !harmless && server != nil {
		server.Missed(p.host)
	}
}
