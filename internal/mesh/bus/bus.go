// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/mesh"
)

// A Server is the Redis server of this node. Its methods run in the read loop of a link, and must not block. They
// copy what they keep of their strings.
type Server interface {
	Deliver(t Topic, text string)
	// Missed is called when messages of a peer may not have arrived.
	Missed(peer string)
	// Handle carries out a request. reply may be called later, by any goroutine.
	Handle(verb, text string, reply func(text string))
	// Greet may send requests to a peer's Server that has started, or is linked again.
	Greet(send func(verb, text string))
}

// Config configures a Bus. One without a mesh needs no field.
type Config struct {
	// Deliver gets each message that arrives, beside the Server.
	Deliver func(t Topic, text string)
}

// A Bus is one node's end. Its methods may be called concurrently.
type Bus struct {
	config Config
	meshes []*mesh.Mesh

	mu        sync.Mutex // guards what follows, and the peers; no other lock is taken under it
	server    Server
	own       counts
	holding   bool
	peers     []*peer
	older     []*mesh.Link // see compat.go
	last      Receipt
	questions map[uint64]*question
	changed   chan struct{} // closed when a wait may be over; nil if there is none
}

// A Receipt stands for all that was queued up to some call. It is 0 if that call has queued nothing.
type Receipt uint64

// New returns a Bus without peers.
func New(c Config) *Bus { return &Bus{config: c, questions: map[uint64]*question{}} }

// Attached reports whether there can be peers.
func (b *Bus) Attached() bool { return len(b.meshes) > 0 }

// Serve sets the Server.
func (b *Bus) Serve(s Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.server = s
	b.broadcast(record{kind: servingRecord})
}

// Holding says that this node holds messages back until their writes are committed. From then on its crash may
// lose a message whose writes count.
func (b *Bus) Holding() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.holding {
		b.holding = true
		b.broadcast(record{kind: holdingRecord})
	}
}

// Linked reports whether there is a peer to ask.
func (b *Bus) Linked() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return slices.ContainsFunc(b.peers, (*peer).linked)
}

func (b *Bus) broadcast(r record) (receipt Receipt) {
	for _, p := range b.peers {
		receipt = max(receipt, b.send(p, r))
	}
	return receipt
}

// send queues a record if the peer is linked.
func (b *Bus) send(p *peer, r record) Receipt {
	if !p.linked() {
		return 0
	}
	b.last++
	r.receipt = b.last
	p.queue = append(p.queue, r)
	p.links[0].Out.Wake()
	return b.last
}

// Publish sends a message to the peers that may have a subscriber for it.
func (b *Bus) Publish(t Topic, text string, matches Matcher) (receipt Receipt) {
	b.compatPublish(t, text)
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if p.complete && len(p.subscribers[Everything]) == 0 && p.subscribers.receivers(t, matches) == 0 {
			continue
		}
		r := record{kind: messageRecord, name: t.encode(), body: text}
		p.published++
		if p.linked() {
			p.links[0].CountMessages(0, 1, 0)
			receipt = b.send(p, r)
		} else {
			p.keep(r)
		}
	}
	return receipt
}

// Await returns when each peer has handled what a receipt stands for, or has lost its link.
func (b *Bus) Await(ctx context.Context, r Receipt) error {
	behind := func(p *peer) bool { return p.linked() && len(p.queue) > 0 && p.queue[0].receipt <= r }
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.awaitLocked(ctx, func() bool { return r == 0 || !slices.ContainsFunc(b.peers, behind) })
}

func (b *Bus) awaitLocked(ctx context.Context, done func() bool) error {
	for !done() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if b.changed == nil {
			b.changed = make(chan struct{})
		}
		changed := b.changed
		b.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		b.mu.Lock()
	}
	return nil
}

func (b *Bus) wake() {
	if b.changed != nil {
		close(b.changed)
		b.changed = nil
	}
}

// Request has the Servers of the linked peers carry out a request, and wants no replies.
func (b *Bus) Request(verb, text string) Receipt {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.broadcast(record{kind: requestRecord, name: verb, body: text})
}

// A Reply is that of one peer.
type Reply struct{ Host, Text string }

type question struct {
	awaited map[cache.NodeID]bool
	replies []Reply
}

// Ask is Request, and returns the replies. There is none of a peer that loses its link meanwhile.
func (b *Bus) Ask(ctx context.Context, verb, text string) ([]Reply, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.last++
	id, q := uint64(b.last), &question{awaited: map[cache.NodeID]bool{}}
	b.questions[id] = q
	defer delete(b.questions, id)
	for _, p := range b.peers {
		if p.linked() && p.serves {
			q.awaited[p.node] = true
			b.send(p, record{kind: requestRecord, number: id, name: verb, body: text})
		}
	}
	err := b.awaitLocked(ctx, func() bool { return len(q.awaited) == 0 })
	return q.replies, err
}
