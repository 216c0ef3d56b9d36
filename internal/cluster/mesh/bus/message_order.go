// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"strconv"

	"lateral/cache"
)

// One publisher's messages can be sent by two nodes: its own node, and the primary for a script or
// transaction. The publisher switches nodes only after all peers have acknowledged its messages,
// but it never waits for a peer without a link. Its next message could therefore overtake an
// earlier one that is in that peer's backlog, is stuck in an old socket, or is waiting for a
// commit.
//
// So the node that stops waiting tells all nodes to send that peer a loss notice, ahead of the next
// message. After a loss, the peer fences every node: it delivers no message from a node until that
// node has flushed its earlier messages. This protects the subscribers that connect in the
// meantime.

// These request verbs protect the order of messages. They are part of the wire format, and release
// 7ef80dee replies to both with an empty text.
const (
	verbOvertakes = "overtakes" // the text is the ID of the node that must be sent a loss notice
	// VerbFlush is handled by the Server, which replies once it has published the messages that it
	// was delaying.
	VerbFlush = "flush"
)

// Node returns this node's ID, or 0 if the bus is not attached to a mesh.
func (b *Bus) Node() cache.NodeID {
	if !b.Attached() {
		return 0
	}
	return b.meshes[0].Config().Node
}

// Unsettled reports whether a publisher may have received its reply while its message is still
// undelivered to a disconnected peer.
func (b *Bus) Unsettled() bool { return b.debts.Load() != b.settledDebts.Load() }

// Settle waits until no message from another node can overtake the messages that this node has
// published so far, or until ctx is done.
func (b *Bus) Settle(ctx context.Context) {
	for {
		owings := b.dropOwedMessages()
		err := b.Await(ctx, b.Unacknowledged())
		if err != nil {
			return
		}
		if b.debts.Load() == owings { // no link has ended during the wait
			b.settledDebts.Store(owings)
			return
		}
	}
}

// markOwed records that a peer without a link has not acknowledged a message.
func (b *Bus) markOwed(p *peer) {
	if !p.owed && !p.owedDropped {
		p.owed = true
		b.debts.Add(1)
	}
}

// dropOwedMessages discards the backlog of each disconnected peer that is owed messages, so that
// the peer will see a gap. It tells the other nodes to send that peer a loss notice. It returns the
// current value of b.debts.
func (b *Bus) dropOwedMessages() (owings uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if !p.owed {
			continue
		}
		p.owed, p.owedDropped = false, true
		if p.absence != nil {
			p.dropQueue()
		}
		if !p.ended && !p.left {
			b.announceOvertaking(p.node)
		}
	}
	return b.debts.Load()
}

// announceOvertaking asks all other linked peers to send a loss notice to node.
func (b *Bus) announceOvertaking(node cache.NodeID) {
	notice := record{kind: requestRecord, name: verbOvertakes, body: strconv.FormatUint(uint64(node), 10)}
	for _, p := range b.peers {
		if p.linked() && p.node != node {
			p.lastMessage = b.send(p, notice).serial
		}
	}
}

// noteOvertaking handles a verbOvertakes request by sending a loss notice to the node whose ID is
// in text.
func (b *Bus) noteOvertaking(text string) {
	node, _ := strconv.ParseUint(text, 10, 64) // malformed text yields 0, which matches no peer
	if p := b.peerOf(cache.NodeID(node)); p != nil {
		b.sendMessage(p, lossTopic, "")
	}
}

// Drain sends a request to a node that replies once a publisher's messages have reached all nodes.
// If no reply comes and the node has not said goodbye, those messages may still arrive at any time.
// Drain then reports a loss to all peers and returns true, and the caller must notify its own
// subscribers. It returns false if ctx is done.
func (b *Bus) Drain(ctx context.Context, node cache.NodeID, verb string) (lost bool) {
	replies, _ := b.Ask(ctx, node, verb, "")
	if len(replies) > 0 || b.hasLeft(ctx, node) || ctx.Err() != nil {
		return false
	}
	b.ReportLoss()
	b.mu.Lock()
	b.announceOvertaking(node)
	b.mu.Unlock()
	return true
}

// hasLeft reports whether a peer has said goodbye, in which case all its messages have arrived. It
// first waits for the mesh to report how the link closed.
func (b *Bus) hasLeft(ctx context.Context, node cache.NodeID) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.peerOf(node)
	if p == nil {
		return false
	}
	b.awaitLocked(ctx, func() bool { return p.absence == nil || p.absence.reported }) // the caller checks ctx
	return p.left
}

// fenceAll is called after a loss, because messages that peers have already published may have been
// overtaken. It asks each publishing peer to flush, and treats the peer's messages as missed until
// the reply arrives.
func (b *Bus) fenceAll() {
	for _, p := range b.peers {
		if p.mayPublish() {
			b.lastSerial++
			p.fence = b.lastSerial
			b.askToFlush(p)
		}
	}
}

// askToFlush sends a flush request if the peer is fenced. It is called again whenever either side
// opens a new stream, because the request or its reply may have been dropped.
func (b *Bus) askToFlush(p *peer) {
	if p.fence != 0 {
		b.send(p, record{kind: requestRecord, number: p.fence, name: VerbFlush})
	}
}
