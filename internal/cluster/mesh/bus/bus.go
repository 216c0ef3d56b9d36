// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// A Server is the Redis server of this node. Its methods run in the read loop of a link, and must
// not block. They must copy any string argument that they retain.
type Server interface {
	Deliver(t Topic, text string)
	// Missed is called when messages of a peer may not have arrived.
	Missed(peer string)
	// Skipped is called for a message that this node had no memory for.
	Skipped(t Topic, peer string)
	// LightHostSubscribed is called when a light host reports subscribers of a topic. The light host
	// confirms a subscription to its client only after this call has returned.
	LightHostSubscribed(t Topic)
	// Handle carries out a request. reply may be called later, by any goroutine.
	Handle(verb, text string, reply func(text string))
	// Greet is called when a peer's Server has started or has reconnected. It may use send to send
	// requests to that peer.
	Greet(send func(verb, text string))
}

// Config configures a Bus. A Bus that is not attached to any mesh needs none of the fields.
type Config struct {
	// Hub returns the node ID of the primary, or 0. It is called only on a light host that has no
	// links with other light hosts, and reaches them through the primary (light_peers.go).
	Hub func() cache.NodeID
	// CanReceive reports whether this node has enough memory for the given number of additional
	// bytes. It may wait for the garbage collector.
	CanReceive func(bytes int64) bool
	// DownAfter returns how long clients wait for a silent peer. If it is nil or returns 0, they wait
	// until the link is closed. It must take no lock.
	DownAfter func() time.Duration
}

// A Bus is one node's end of the bus. Its methods may be called concurrently.
type Bus struct {
	config Config
	meshes []*mesh.Mesh

	// counts the times that a disconnected or suspected peer was left with an unacknowledged message;
	// changed under mu
	debts        atomic.Uint64
	settledDebts atomic.Uint64 // the value of debts at the last successful Settle

	mu      sync.Mutex // guards what follows, and the peers; no other lock is taken under it
	server  Server
	own     subscriberCounts
	holding bool
	// recorded is set once this node is about to restart and all peers record the topics that it
	// misses (RecordMissed). A closed link then does not mean that messages are lost.
	recorded bool
	startup  startupLog
	peers    []*peer
	// last number assigned to a record, request or stream; all three share one counter
	lastSerial   uint64
	peersCreated int // used to assign each new peer its bit
	requests     map[uint64]*pendingRequest
	watching     bool // a silence check is scheduled; see watchSilence
	// abandonedWaits counts the times that clients stopped waiting for a peer, because its last link
	// closed or it was suspected.
	abandonedWaits uint64
	// changed is closed when a waiter should recheck its condition; nil if there is no waiter.
	changed chan struct{}
}

// A Receipt identifies the records that a call queued, and the peers that they were queued for.
// Pass it to Await to wait for their acknowledgement. It is zero if the call queued nothing.
type Receipt struct {
	serial uint64
	peers  uint64 // bitwise OR of peer.bit for those peers
}

// Add extends r to cover other as well.
func (r *Receipt) Add(other Receipt) {
	r.serial = max(r.serial, other.serial)
	r.peers |= other.peers
}

// New returns a Bus without peers.
func New(c Config) *Bus { return &Bus{config: c, requests: map[uint64]*pendingRequest{}} }

// Attached reports whether the bus is attached to a mesh, and so can have peers.
func (b *Bus) Attached() bool { return len(b.meshes) > 0 }

// Serve sets the Server.
func (b *Bus) Serve(s Server) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.server = s
	b.broadcast(record{kind: servingRecord})
}

// AnnounceHolding announces to the peers that this node delays messages until the writes that published
// them are committed. From then on, a crash of this node may lose a message whose writes were
// committed.
func (b *Bus) AnnounceHolding() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if !b.holding {
		b.holding = true
		b.broadcast(record{kind: holdingRecord})
	}
}

// Linked reports whether any peer is linked.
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
	if p.suspected {
		p.unawaitedBytes += recordWeight + r.size()
	}
	p.links[0].Link.Out.Wake()
	return Receipt{b.lastSerial, p.bit}
}

// Publish sends a message to the peers that may have a subscriber for it.
func (b *Bus) Publish(t Topic, text string, matches Matcher) (receipt Receipt) {
	type candidate struct {
		*peer
		audience
	}
	wanted := make([]candidate, 0, 8)
	// Under the lock, take a snapshot of each peer's subscribers for the topic.
	b.mu.Lock()
	b.recordStartupMessage(t, text)
	for _, p := range b.peers {
		p.recordTopic(t)
		a := p.subscribers.audience(t)
		// A peer whose subscribers are not fully known gets every message.
		if !p.complete || a.direct > 0 {
			a = audience{direct: 1}
		}
		wanted = append(wanted, candidate{p, a})
	}
	b.mu.Unlock()
	// Pattern matching may be slow, so it runs without the lock.
	for i := range wanted {
		wanted[i].direct = wanted[i].size(t.Name, matches)
	}
	now := time.Now()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		p.recordTopic(t) // the peer may have asked for recording while the lock was released
	}
	for _, c := range wanted {
		if c.direct == 0 {
			c.unsentAt = now
			continue
		}
		receipt.Add(b.sendMessage(c.peer, t, text))
	}
	return receipt
}

// lossTopic is the topic of a loss notice, a special message that makes the receiver call
// Server.Missed. Being a numbered message, the notice survives a reconnect.
var lossTopic = Topic{Kind: lossNotice}

// ReportLoss makes all peers call Server.Missed. The caller must then notify this node's own
// subscribers.
func (b *Bus) ReportLoss() {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		b.sendMessage(p, lossTopic, "")
	}
	b.fenceAll()
}

// sendMessage numbers a message and queues it for the peer. Without a link, the message goes to the
// peer's backlog; if it is dropped there, the peer later sees a gap in the numbers. The caller
// holds b.mu.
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
	if p.suspected && t != lossTopic {
		b.markOwed(p)
	}
	return receipt
}

// Unacknowledged returns a receipt that covers every message that a linked peer has not
// acknowledged yet.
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

// IsBacklogged reports whether more than maxBacklog bytes are queued for some peer. Callers must then
// wait for their receipts without a timeout, so that the queue stays bounded.
func (b *Bus) IsBacklogged() bool {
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

// Await waits until each peer has handled the records covered by the receipt, has lost its link, or
// is suspected. It returns an error if ctx is done first.
func (b *Bus) Await(ctx context.Context, r Receipt) error {
	behind := func(p *peer) bool { return p.hasUnacked(r) && p.isAwaited() }
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.awaitLocked(ctx, func() bool { return !slices.ContainsFunc(b.peers, behind) })
}

// awaitLocked waits until done returns true or ctx is done. The caller holds b.mu, which is
// released while waiting.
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
