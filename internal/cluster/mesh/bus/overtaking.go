// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"context"
	"strconv"

	"lateral/cache"
)

// The messages of one publisher leave from two nodes: its own, and the primary for a script or transaction. It
// changes between them only when all peers have acknowledged, but no publisher waits for a peer without a link.
// Its next message could then overtake one that is kept for that peer, lies in an old socket, or waits for a commit.
//
// So the node that gives up the wait has all nodes put a loss into their streams to that peer, ahead of the next
// message. After a loss the peer takes no message from any node until that has flushed what it had before, which
// protects the subscribers that connect meanwhile.

// The requests that concern the bus itself. These are wire names, and 7ef80dee answers both with an empty text.
const (
	verbOvertakes = "overtakes" // the node that is to be sent a loss
	// VerbFlush is for the Server, which replies when it has published the messages that it holds back.
	VerbFlush = "flush"
)

// Node returns this one, or 0 without a mesh.
func (b *Bus) Node() cache.NodeID {
	if !b.Attached() {
		return 0
	}
	return b.meshes[0].Config().Node
}

// Unsettled reports whether a publisher may have been answered for a message that is still on its way.
func (b *Bus) Unsettled() bool { return b.debts.Load() != b.settledDebts.Load() }

// Settle returns when no message of another node can overtake those that this one has published so far.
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

// markOwed notes that a peer without a link has not acknowledged a message.
func (b *Bus) markOwed(p *peer) {
	if !p.owed && !p.owedDropped {
		p.owed = true
		b.debts.Add(1)
	}
}

// dropOwedMessages turns what is owed to peers without a link into a gap.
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

func (b *Bus) announceOvertaking(node cache.NodeID) {
	notice := record{kind: requestRecord, name: verbOvertakes, body: strconv.FormatUint(uint64(node), 10)}
	for _, p := range b.peers {
		if p.linked() && p.node != node {
			p.lastMessage = b.send(p, notice).serial
		}
	}
}

// noteOvertaking is given the text of such a notice.
func (b *Bus) noteOvertaking(text string) {
	node, _ := strconv.ParseUint(text, 10, 64) // no peer has the 0 of a malformed one
	if p := b.peerOf(cache.NodeID(node)); p != nil {
		b.sendMessage(p, lossTopic, "")
	}
}

// Drain is Ask for a peer that replies when the messages of a publisher have reached all nodes. If it cannot, they
// may still come at any time, so all nodes are told of a loss, and the caller has to tell its own subscribers.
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

// hasLeft reports whether a peer has said goodbye, which follows all its messages.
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

// fenceAll follows a loss. What the peers have published so far may have been overtaken.
func (b *Bus) fenceAll() {
	for _, p := range b.peers {
		if p.mayPublish() {
			b.lastSerial++
			p.fence = b.lastSerial
			b.askToFlush(p)
		}
	}
}

// askToFlush is repeated for each new stream of either side, since the request or its reply may have been dropped.
func (b *Bus) askToFlush(p *peer) {
	if p.fence != 0 {
		b.send(p, record{kind: requestRecord, number: p.fence, name: VerbFlush})
	}
}
