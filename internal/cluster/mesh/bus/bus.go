// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

// A Server is the Redis server of this node. Its methods run in the read loop of a link, and must not block. They
// copy what they keep of their strings.
type Server interface {
	Deliver(t Topic, text string)
	// Missed is called when messages of a peer may not have arrived.
	Missed(peer string)
	// Skipped is called for a message that this node had no memory for.
	Skipped(t Topic, peer string)
	// Handle carries out a request. reply may be called later, by any goroutine.
	Handle(verb, text string, reply func(text string))
	// Greet may send requests to a peer's Server that has started, or is linked again.
	Greet(send func(verb, text string))
}

// Config configures a Bus. One without a mesh needs no field.
type Config struct {
	// Deliver gets each message that arrives, beside the Server.
	Deliver func(t Topic, text string)
	// Hub returns the process of the primary, or 0. Only a spoke calls it (spokes.go).
	Hub func() cache.NodeID
	// CanReceive reports whether this node has the memory for so many more bytes. It may wait for the collector.
	CanReceive func(bytes int64) bool
}

// A Bus is one node's end. Its methods may be called concurrently.
type Bus struct {
	config Config
	meshes []*mesh.Mesh

	debts        atomic.Uint64 // how often a peer has come to be owed messages; changed under mu
	settledDebts atomic.Uint64 // owings at the last Settle

	mu           sync.Mutex // guards what follows, and the peers; no other lock is taken under it
	server       Server
	own          subscriberCounts
	holding      bool
	recorded     bool // the peers record what this node misses, so the end of a link is no loss; see RecordMissed
	startup      startupLog
	peers        []*peer
	legacyLinks  []*mesh.Link // see compat.go
	lastSerial   uint64       // numbers records, questions and streams
	peersCreated int          // peers so far
	requests     map[uint64]*pendingRequest
	watching     bool          // see watchSilence
	changed      chan struct{} // closed when a wait may be over; nil if there is none
}

// A Receipt stands for what was queued for some peers up to a call. It is zero if that call has queued nothing.
type Receipt struct {
	serial uint64
	peers  uint64 // the bits of these
}

// Add makes it stand for another too.
func (r *Receipt) Add(other Receipt) {
	r.serial = max(r.serial, other.serial)
	r.peers |= other.peers
}

// New returns a Bus without peers.
func New(c Config) *Bus { return &Bus{config: c, requests: map[uint64]*pendingRequest{}} }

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
		if !p.isExcluded() {
			receipt.Add(b.send(p, r))
		}
	}
	return receipt
}

// send queues a record if the peer is linked.
func (b *Bus) send(p *peer, r record) Receipt {
	if !p.linked() {
		return Receipt{}
	}
	b.lastSerial++
	r.serial = b.lastSerial
	p.queue = append(p.queue, r)
	p.links[0].Link.Out.Wake()
	return Receipt{b.lastSerial, p.bit}
}

// Publish sends a message to the peers that may have a subscriber for it.
func (b *Bus) Publish(t Topic, text string, matches Matcher) (receipt Receipt) {
	b.compatPublish(t, text)
	type candidate struct {
		*peer
		audience
	}
	wanted := make([]candidate, 0, 8)
	b.mu.Lock()
	b.recordStartupMessage(t, text)
	for _, p := range b.peers {
		p.recordTopic(t)
		a := p.subscribers.audience(t)
		if !p.complete || a.direct > 0 || len(p.subscribers.names[Everything]) > 0 {
			a = audience{direct: 1}
		}
		wanted = append(wanted, candidate{p, a})
	}
	b.mu.Unlock()
	wanted = slices.DeleteFunc(wanted, func(c candidate) bool { return c.size(t.Name, matches) == 0 })
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		p.recordTopic(t) // its record may have begun during the matching
	}
	for _, c := range wanted {
		receipt.Add(b.sendMessage(c.peer, t, text))
	}
	return receipt
}

// lossTopic is that of the message by which a peer calls Server.Missed. As a message it outlasts a break of the link.
var lossTopic = Topic{Kind: Everything}

// ReportLoss has the peers call Server.Missed. The caller tells its own subscribers next.
func (b *Bus) ReportLoss() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		b.sendMessage(p, lossTopic, "")
	}
	b.fenceAll()
}

func (b *Bus) sendMessage(p *peer, t Topic, text string) (receipt Receipt) {
	if p.isExcluded() {
		b.notifyExcluded(p)
		return receipt
	}
	r := record{kind: messageRecord, name: t.encode(), body: text}
	p.published++
	if t == lossTopic {
		p.record = nil
	}
	if !p.linked() {
		p.addToBacklog(r)
		if t != lossTopic {
			b.markOwed(p)
		}
		return receipt
	}
	p.links[0].Link.CountMessages(0, 1, 0)
	receipt = b.send(p, r)
	p.lastMessage = receipt.serial
	return receipt
}

// Unacknowledged returns a receipt for all messages that are on their way.
func (b *Bus) Unacknowledged() (receipt Receipt) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if r := (Receipt{p.lastMessage, p.bit}); p.hasUnacked(r) {
			receipt.Add(r)
		}
	}
	return receipt
}

// Crowded reports whether so much is queued for a peer that no caller may give up its wait.
func (b *Bus) Crowded() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		size := 0
		for i := range p.queue {
			size += recordWeight + p.queue[i].size()
			if size > maxBacklog {
				return true
			}
		}
	}
	return false
}

// Await returns when each peer has handled what a receipt stands for, or has lost its link.
func (b *Bus) Await(ctx context.Context, r Receipt) error {
	behind := func(p *peer) bool { return p.hasUnacked(r) }
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.awaitLocked(ctx, func() bool { return !slices.ContainsFunc(b.peers, behind) })
}

func (b *Bus) awaitLocked(ctx context.Context, done func() bool) error {
	for !done() {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if b.changed == nil {
			b.changed = make(chan struct{})
		}
		b.watchSilence()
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
