// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/cluster/mesh/bus"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A broker publishes the messages of this node, in one order for the subscribers of all nodes.
//
// A subscriber must find the writes that precede a message. So on the primary a message that follows writes is held
// until they are committed. Scripts and transactions add theirs under the gate, and so in the order of their writes.
type broker struct {
	server *Server

	mu   sync.Mutex    // guards what follows, and is held during a delivery
	open *heldMessages // that takes further messages, or nil
	last *heldMessages // nil if all have been released

	losses atomic.Uint64 // how often the subscribers of this node have missed messages
}

// heldMessages wait for one commit.
type heldMessages struct {
	term     *replication.Term // nil if they only wait for earlier ones
	losses   uint64            // broker.losses at its beginning
	list     []message
	released chan struct{}
	receipt  bus.Receipt // valid after that
}

type message struct {
	topic bus.Topic
	text  string
}

// publish carries out PUBLISH or SPUBLISH. sent is called, at the commit of a transaction, with what the reply has to
// wait for, if anything.
func (b *broker) publish(ks *keyspace.Session, args [][]byte, shard bool, sent func(bus.Receipt, *heldMessages)) (receivers int, err error) {
	s := b.server
	topic := bus.Topic{Kind: bus.Channel, Name: string(args[1])}
	if shard {
		topic.Kind = bus.ShardChannel
	}
	if strings.HasPrefix(topic.Name, bus.Reserved) {
		return 0, wire.Error("ERR channels that begin with " + bus.Reserved[1:] + " are those of the hosts")
	}
	if err := s.config.Bus.CheckSize(topic, len(args[2])); err != nil {
		return 0, err
	}
	s.space.Budget().Prepare(len(args[2]))
	m := message{topic, string(args[2])}
	send := func() {
		receipt, held := b.add(m, ks.WritePermit.UncommittedTerm())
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

// publishForwarded is publish for a client of another node, which waits by a request to drain.
func (b *broker) publishForwarded(ks *keyspace.Session, args [][]byte, shard bool, sent func()) (int, error) {
	return b.publish(ks, args, shard, func(bus.Receipt, *heldMessages) { sent() })
}

func (b *broker) add(m message, term *replication.Term) (bus.Receipt, *heldMessages) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term == nil && b.last == nil {
		return b.sendLocked(m), nil
	}
	if b.open == nil || (term != nil && term != b.open.term) {
		b.server.config.Bus.Holding()
		b.open = &heldMessages{term: term, losses: b.losses.Load(), released: make(chan struct{})}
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

func (b *broker) release(h, earlier *heldMessages) {
	defer close(h.released)
	if earlier != nil {
		<-earlier.released
	}
	b.mu.Lock()
	if b.open == h {
		b.open = nil
	}
	b.mu.Unlock()

	s := b.server
	if h.term != nil {
		s.config.Replicator.Executor.AwaitWhole()
		if err := h.term.Await(context.Background()); err != nil { // the writes may count or not
			h.list = nil
			s.config.Bus.ReportLoss()
			b.missed("this host")
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	overtaken := len(h.list) > 0 && h.losses != b.losses.Load() // their publishers may have gone on through other nodes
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

// missed is called when messages of a host may not have reached the subscribers of this node.
func (b *broker) missed(host string) {
	b.losses.Add(1)
	b.server.disconnectSubscribers(host)
}

// awaitHeld returns when the messages that wait for a commit at present have been sent or dropped.
func (b *broker) awaitHeld(ctx context.Context) {
	b.mu.Lock()
	held := b.last
	b.mu.Unlock()
	if held != nil {
		held.await(ctx)
	}
}

// settle returns when no message of another node can overtake those so far.
func (b *broker) settle(ctx context.Context) {
	b.awaitHeld(ctx)
	b.server.config.Bus.Settle(ctx)
}

// awaitForwarded is settle on the node that has run a request with messages, which may have been deposed since.
func (b *broker) awaitForwarded(ctx context.Context, node cache.NodeID) {
	peers := b.server.config.Bus
	switch node {
	case 0:
		peers.Ask(ctx, 0, verbDrain, "")
	case peers.Node():
		b.settle(ctx)
	default:
		lost := peers.Drain(ctx, node, verbDrain)
		if lost {
			b.missed("the primary")
			peers.Settle(ctx)
		}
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

// drain waits at the stop until the messages so far are queued for their subscribers on all linked nodes.
func (b *broker) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), receiptTimeout)
	defer cancel()
	b.awaitHeld(ctx)
	peers := b.server.config.Bus
	peers.Await(ctx, peers.Unacknowledged())
}
