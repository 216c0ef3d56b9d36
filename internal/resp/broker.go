// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"strings"
	"sync"

	"lateral/internal/mesh/bus"
	"lateral/internal/order"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
	"lateral/internal/resp/wire"
)

// A broker publishes the messages of this node, in one order for the subscribers of all nodes.
//
// A subscriber must find the writes that precede a message. So on the primary a message that follows writes is held
// until they are committed. Scripts and transactions add theirs under the gate, and so in the order of their writes.
type broker struct {
	server *Server

	mu      sync.Mutex    // guards what follows, and is held during a delivery
	open    *heldMessages // that takes further messages, or nil
	last    *heldMessages // nil if all have been released
	receipt bus.Receipt   // of the last message that a peer was sent
}

// heldMessages wait for one commit.
type heldMessages struct {
	term     *order.Term // nil if they only wait for earlier ones
	list     []message
	released chan struct{}
}

type message struct {
	topic bus.Topic
	text  string
}

// publish carries out PUBLISH or SPUBLISH. sent is called, at the commit of a transaction, if the reply has to wait
// for the broker.
func (b *broker) publish(ks *keyspace.Session, args [][]byte, shard bool, sent func()) (receivers int, err error) {
	s := b.server
	topic := bus.Topic{Kind: bus.Channel, Name: string(args[1])}
	if shard {
		topic.Kind = bus.ShardChannel
	}
	if strings.HasPrefix(topic.Name, bus.Reserved) {
		return 0, wire.Error("ERR channels that begin with " + bus.Reserved[1:] + " are those of the nodes")
	}
	if err := s.config.Bus.CheckSize(topic, len(args[2])); err != nil {
		return 0, err
	}
	s.beforeBuffer(len(args[2]))
	m := message{topic, string(args[2])}
	send := func() {
		pending := b.add(m, ks.Turn.UncommittedTerm())
		if pending {
			sent()
		}
	}
	receivers = s.config.Bus.Receivers(topic, command.MatchGlob)
	postponed := ks.Transaction().AtCommit(wire.Size(args), send)
	if !postponed {
		send()
	}
	return receivers, nil
}

func (b *broker) add(m message, term *order.Term) (pending bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if term == nil && b.last == nil {
		return b.sendLocked(m)
	}
	if b.open == nil || (term != nil && term != b.open.term) {
		b.server.config.Bus.Holding()
		b.open = &heldMessages{term: term, released: make(chan struct{})}
		go b.release(b.open, b.last)
		b.last = b.open
	}
	b.open.list = append(b.open.list, m)
	return true
}

func (b *broker) sendLocked(m message) (toPeers bool) {
	s := b.server
	s.subscribers.deliver(subscriptionKind(m.topic.Kind), m.topic.Name, m.text)
	receipt := s.config.Bus.Publish(m.topic, m.text, command.MatchGlob)
	b.receipt = max(b.receipt, receipt)
	return receipt != 0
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
		s.config.Order.AwaitWhole()
		if err := h.term.Await(context.Background()); err != nil { // the writes may count or not
			h.list = nil
			s.disconnectSubscribers("this host")
			s.config.Bus.Request(verbMissed, "")
		}
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, m := range h.list {
		b.sendLocked(m)
	}
	h.list = nil
	if b.last == h {
		b.last = nil
	}
}

// await returns when the messages so far are queued for their subscribers on all linked nodes.
func (b *broker) await(ctx context.Context) {
	b.mu.Lock()
	held := b.last
	b.mu.Unlock()
	if held != nil {
		select {
		case <-held.released:
		case <-ctx.Done():
		}
	}
	b.mu.Lock()
	receipt := b.receipt
	b.mu.Unlock()
	b.server.config.Bus.Await(ctx, receipt)
}

// drain is await at the stop.
func (b *broker) drain() {
	ctx, cancel := context.WithTimeout(context.Background(), receiptTime)
	defer cancel()
	b.await(ctx)
}
