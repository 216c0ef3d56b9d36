// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A broker publishes this node's pub/sub messages, so that the subscribers on all nodes receive
// them in the same order.
//
// A subscriber must be able to read the writes that preceded a message. On the primary, a message
// that follows writes is therefore held until the writes are committed. Scripts and transactions
// add their messages under the command lock, so the messages are in the same order as the writes.
type broker struct {
	server *Server

	mu   sync.Mutex    // guards open, last and bypasses, and is held while messages are delivered
	open *heldMessages // the group to which new messages are added, or nil
	last *heldMessages // the newest group; nil if all groups have been released
	// bypasses counts the messages of peers that were delivered while this node held messages, and may
	// have been taken for dead.
	bypasses uint64

	losses atomic.Uint64 // how often this node's subscribers may have missed messages
	// postponedDrains is the set of the nodes, by cache.NodeID, that this light peer has yet to drain fully.
	postponedDrains sync.Map
}

// heldMessages is a group of messages that wait for the same commit.
type heldMessages struct {
	// the term of the uncommitted writes; nil if the group only waits for earlier groups
	term *replication.Term
	// the value of broker.losses when the group was created, to detect a loss while it waits
	losses   uint64
	bypasses uint64 // the value of broker.bypasses when the group was created
	list     []message
	released chan struct{}
	receipt  bus.Receipt // valid once released is closed
}

type message struct {
	topic bus.Topic
	text  string
	// span decides whether the message survives a failover. If it does not, its request is undone too, and
	// runs again. The span has no term if the publisher has no uncommitted writes.
	span      replication.Span
	forwarded bool // a forwarded request has published the message
}

// publish implements PUBLISH and SPUBLISH. If the reply has to wait for the delivery, publish
// passes the callback what to wait for: a receipt from the bus, or the messages held for a commit.
// In a transaction, the message is sent and the callback is called at the commit.
func (b *broker) publish(ks *keyspace.Session, args [][]byte, shard, forwarded bool, sent func(bus.Receipt, *heldMessages)) (receivers int, err error) {
	s := b.server
	topic := bus.Topic{Kind: bus.Channel, Name: string(args[1])}
	if shard {
		topic.Kind = bus.ShardChannel
	}
	s.space.Budget().Prepare(len(args[2]))
	m := message{topic: topic, text: string(args[2]), forwarded: forwarded}
	inGroup := forwarded || ks.Transaction().Active()
	send := func() {
		m.span = ks.WritePermit.MessageSpan(inGroup)
		receipt, held := b.add(m)
		if held != nil || receipt != (bus.Receipt{}) {
			sent(receipt, held)
		}
	}
	receivers = s.config.Bus.Receivers(topic, command.MatchGlob)
	postponed := ks.Transaction().AtCommit(wire.Size(args), send)
	if !postponed {
		send()
	}
	return receivers, nil
}

// publishForwarded publishes a message for a client of another node. That node waits for the
// delivery by sending verbDrain.
func (b *broker) publishForwarded(ks *keyspace.Session, args [][]byte, shard bool, sent func()) (int, error) {
	return b.publish(ks, args, shard, true, func(bus.Receipt, *heldMessages) { sent() })
}

// add sends a message at once, or holds it if it follows uncommitted writes or other held messages.
func (b *broker) add(m message) (bus.Receipt, *heldMessages) {
	term := m.span.Term
	b.mu.Lock()
	defer b.mu.Unlock()
	if term == nil && b.last == nil {
		return b.sendLocked(m), nil
	}
	if b.open == nil || (term != nil && term != b.open.term) {
		b.server.config.Bus.AnnounceHolding()
		b.open = &heldMessages{term: term, losses: b.losses.Load(), bypasses: b.bypasses, released: make(chan struct{})}
		go b.release(b.open, b.last)
		b.last = b.open
	}
	b.open.list = append(b.open.list, m)
	return bus.Receipt{}, b.open
}

func (b *broker) sendLocked(m message) bus.Receipt {
	s := b.server
	s.subscribers.deliver(subscriptionKind(m.topic.Kind), m.topic.Name, m.text)
	return s.config.Bus.Publish(m.topic, m.text, command.MatchGlob)
}

// deliverFromPeer delivers a message that another node has published.
func (b *broker) deliverFromPeer(t bus.Topic, text string) {
	b.mu.Lock()
	defer b.mu.Unlock()
	// A host waits for the messages that its clients have published through this node before they can
	// publish again. It stops waiting only after a silence that has also cost this node its lease.
	if o := b.server.config.Replicator; b.last != nil && o != nil && (!o.Reads.HasLease() || o.WasReplaced()) {
		b.bypasses++
	}
	b.server.subscribers.deliver(subscriptionKind(t.Kind), t.Name, text)
}

// release sends a group of held messages. It first waits until the previous group has been sent,
// and the writes that preceded the messages are committed.
func (b *broker) release(h, earlier *heldMessages) {
	defer close(h.released)
	if earlier != nil {
		<-earlier.released
	}
	// Close the group to new messages, so that the commit below covers the writes before all of
	// them.
	b.mu.Lock()
	if b.open == h {
		b.open = nil
	}
	b.mu.Unlock()

	s := b.server
	if h.term != nil {
		s.config.Replicator.Executor.AwaitGroupBoundary()
		// Wait for the commit. If it fails, and it is not known which requests have survived, drop
		// the messages and report the loss to all subscribers.
		if err := h.term.Await(context.Background()); err != nil && !h.dropUndone() {
			h.list = nil
			s.config.Bus.ReportLoss()
			b.missed("this host")
		}
	}
	// The notifications of the preceding writes come first.
	s.space.SettleQueued()
	s.notifications.release()

	b.mu.Lock()
	defer b.mu.Unlock()
	// If messages were lost while this group waited, its publishers may have sent newer messages
	// through other nodes. So may the clients of another host that has stopped waiting for this one.
	// Disconnect the local subscribers rather than deliver out of order.
	forwarded := slices.ContainsFunc(h.list, func(m message) bool { return m.forwarded })
	overtaken := (len(h.list) > 0 && h.losses != b.losses.Load()) || (forwarded && h.bypasses != b.bypasses)
	if overtaken {
		s.disconnectSubscribers("this host")
	}
	for _, m := range h.list {
		if !overtaken {
			s.subscribers.deliver(subscriptionKind(m.topic.Kind), m.topic.Name, m.text)
		}
		h.receipt.Add(s.config.Bus.Publish(m.topic, m.text, command.MatchGlob))
	}
	h.list = nil
	if b.last == h {
		b.last = nil
	}
}

// dropUndone is called after a failed commit. It removes the messages of the requests that were
// undone, because those requests have had no effect. It returns false if the fate of any message is
// unknown.
func (h *heldMessages) dropUndone() (known bool) {
	known = true
	h.list = slices.DeleteFunc(h.list, func(m message) bool {
		kept, undone := m.span.Fate()
		known = known && (kept || undone || m.span.Term == nil)
		return undone
	})
	return known
}

// missed disconnects this node's subscribers, because messages from host may not have reached them.
func (b *broker) missed(host string) {
	b.losses.Add(1)
	b.server.disconnectSubscribers(host)
}

// awaitHeld waits until the messages that are currently held have been sent or dropped.
func (b *broker) awaitHeld(ctx context.Context) {
	b.mu.Lock()
	held := b.last
	b.mu.Unlock()
	if held != nil {
		held.await(ctx)
	}
}

// settle waits until no message published on another node can overtake the messages that this node
// has published so far.
func (b *broker) settle(ctx context.Context) {
	b.awaitHeld(ctx)
	b.server.config.Bus.Settle(ctx)
}

// awaitForwarded waits until the messages that a forwarded request published have been delivered,
// so that later messages cannot overtake them. The argument is the node that ran the request, which
// may no longer be the primary. If it is 0 (unknown), all peers are asked.
func (b *broker) awaitForwarded(ctx context.Context, node cache.NodeID) {
	peers := b.server.config.Bus
	switch node {
	case 0:
		peers.Survey(ctx, 0, verbDrain, "")
	case peers.Node():
		b.settle(ctx)
	default:
		if peers.Hub() != node || !b.drainResponding(ctx, node) {
			b.drainFully(ctx, node)
		}
	}
}

// drainFully waits until no later message can overtake those that another node has published so far.
func (b *broker) drainFully(ctx context.Context, node cache.NodeID) {
	peers := b.server.config.Bus
	if lost := peers.Drain(ctx, node, verbDrain); lost {
		b.missed("the primary")
		peers.Settle(ctx)
	}
}

func (h *heldMessages) await(ctx context.Context) bus.Receipt {
	select {
	case <-h.released:
		return h.receipt
	case <-ctx.Done():
		return bus.Receipt{}
	}
}

// drain waits, at shutdown, until all messages published so far are queued for their subscribers on
// all connected nodes.
func (b *broker) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), receiptTimeout)
	defer cancel()
	b.awaitHeld(ctx)
	peers := b.server.config.Bus
	peers.Await(ctx, peers.Unacknowledged())
}
