// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"slices"
	"strconv"

	"lateral/internal/base/cache"
)

// One client's messages can be sent by two nodes: its own node, or the primary if it publishes from
// a script or transaction. Before the client switches nodes, it waits until all linked peers have
// acknowledged its messages. It never waits for a peer that is suspected or has no link. At such a peer, its next
// message could therefore overtake an earlier one that is still in a backlog, stuck in an old
// socket, or waiting for a commit.
//
// To prevent this, the node that stops waiting tells all nodes to send that peer a loss notice,
// ahead of the next message. After a loss, the peer fences every node: it delivers no message from
// a node until that node has flushed its earlier messages. Subscribers that connect in the meantime
// thus see no message out of order.

// These request verbs protect the order of messages. They are part of the wire format.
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
// undelivered to a disconnected or suspected peer.
func (b *Bus) Unsettled() bool { return b.debts.Load() != b.settledDebts.Load() }

// Settle waits until no message from another node can overtake the messages that this node has
// published so far, or until ctx is done.
func (b *Bus) Settle(ctx context.Context) {
	for {
		owings, abandoned := b.dropOwedMessages()
		err := b.Await(ctx, b.Unacknowledged())
		if err != nil {
			return
		}
		b.mu.Lock()
		acknowledged := b.abandonedWaits == abandoned
		b.mu.Unlock()
		if acknowledged {
			b.settledDebts.Store(owings)
			return
		}
	}
}

// markOwed records that a disconnected or suspected peer has not acknowledged a message, so that Settle can
// keep later messages from overtaking it.
func (b *Bus) markOwed(p *peer) {
	if !p.owed && !p.owedDropped {
		p.owed = true
		b.debts.Add(1)
	}
}

// dropOwedMessages discards the backlog of each disconnected peer that has unacknowledged messages.
// On reconnecting, the peer then detects a loss instead of receiving those messages out of order.
// The other nodes are asked to send that peer a loss notice too. A suspected peer keeps its queue,
// and gets only that notice. dropOwedMessages returns the current values of b.debts and
// b.abandonedWaits.
func (b *Bus) dropOwedMessages() (owings, abandonedWaits uint64) {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if !p.owed {
			continue
		}
		p.owed, p.owedDropped = false, !p.linked()
		if p.linked() && !p.suspected { // The peer has returned, so Settle waits for it.
			continue
		}
		if p.absence != nil {
			p.dropQueue()
		}
		if !p.ended && !p.left {
			b.announceOvertaking(p.node)
		}
	}
	return b.debts.Load(), b.abandonedWaits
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

// noteOvertaking handles another node's warning that messages may reach a third node out of order.
// It sends a loss notice to that third node, whose ID is in text.
func (b *Bus) noteOvertaking(text string) {
	node, _ := strconv.ParseUint(text, 10, 64) // malformed text yields 0, which matches no peer
	if p := b.peerOf(cache.NodeID(node)); p != nil {
		b.sendMessage(p, lossTopic, "")
	}
}

// Drain waits until the messages that a client published through the given node have reached all
// nodes. It sends a request with the given verb, which the node answers at that point.
//
// If no reply comes and the node has not said goodbye, those messages may still arrive at any time.
// Drain then reports a loss to all peers and returns true, and the caller must notify its own
// subscribers. It returns false if ctx is done.
func (b *Bus) Drain(ctx context.Context, node cache.NodeID, verb string) (lost bool) {
	replies, _ := b.Survey(ctx, node, verb, "")
	if len(replies) > 0 || b.hasLeft(ctx, node) || ctx.Err() != nil || b.fenceOnlyPeer(node) {
		return false
	}
	b.ReportLoss()
	b.mu.Lock()
	b.announceOvertaking(node)
	b.mu.Unlock()
	return true
}

// fenceOnlyPeer handles a suspected node that is the only peer with subscribers or publishers. Only
// this node can then receive that node's messages out of order, so it is enough to report a loss if
// one of them arrives late. fenceOnlyPeer returns false in any other situation.
func (b *Bus) fenceOnlyPeer(node cache.NodeID) (fenced bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	p := b.peerOf(node)
	isThird := func(other *peer) bool { return other != p && !other.isExcluded() && !other.ended && !other.left }
	if p == nil || !p.suspected || slices.ContainsFunc(b.peers, isThird) {
		return false
	}
	b.lastSerial++
	p.fence = b.lastSerial
	b.askToFlush(p)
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

// fenceAll is called after messages were lost. Messages that peers have already published may then
// arrive after newer ones from the same client. So fenceAll asks each publishing peer to flush, and
// reports that peer's messages as missed, instead of delivering them, until the reply arrives.
func (b *Bus) fenceAll() {
	for _, p := range b.peers {
		if p.mayPublish() {
			b.lastSerial++
			p.fence = b.lastSerial
			b.askToFlush(p)
		}
	}
}

// askToFlush sends the peer the flush request that fenceAll has scheduled, if it is still
// unanswered. It is called again whenever either side opens a new stream, because the request or
// its reply may have been dropped.
func (b *Bus) askToFlush(p *peer) {
	if p.fence != 0 {
		b.send(p, record{kind: requestRecord, number: p.fence, name: VerbFlush})
	}
}
