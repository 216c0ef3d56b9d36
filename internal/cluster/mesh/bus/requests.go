// SPDX-License-Identifier: Apache-2.0

package bus

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"lateral/internal/base/cache"
)

// Request sends a request to the Servers of all other nodes, without collecting replies.
func (b *Bus) Request(verb, text string) (receipt Receipt) {
	hub := b.Hub()
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, p := range b.peers {
		if !p.isExcluded() && !b.isBeyondHub(p) {
			receipt.Add(b.send(p, record{kind: requestRecord, name: verb, body: text}))
		}
	}
	receipt.Add(b.requestOnward(b.peerOf(hub), verb, text))
	return receipt
}

// A Reply is one peer's reply to a request.
type Reply struct {
	Node       cache.NodeID
	Host, Text string
}

// A pendingRequest collects the replies to a request.
type pendingRequest struct {
	id         uint64
	awaited    map[cache.NodeID]bool
	replies    []Reply
	err        error
	onAnswered func() // see whenAnswered
	// skipsSuspected means that a suspected peer's reply is not awaited; see Survey.
	skipsSuspected bool
}

func (q *pendingRequest) addReply(from *peer, r *record) {
	if r.skipped {
		q.err = fmt.Errorf("this host has no memory for the reply of %s", from.host)
		return
	}
	q.replies = append(q.replies, Reply{from.node, from.host, strings.Clone(r.body)})
}

// Ask sends a request to the Server of the given node, or of all nodes if node is 0, and returns
// the replies. It returns an error if one of those nodes loses its link before replying.
func (b *Bus) Ask(ctx context.Context, node cache.NodeID, verb, text string) ([]Reply, error) {
	return b.collect(ctx, node, verb, text, false)
}

// Survey sends a request to the Server of the given node, or of all nodes if node is 0, on behalf of
// a waiting client. A node that is silent for DownAfter still gets the request, but its reply is
// left out. Survey returns an error if a node loses its link before that.
func (b *Bus) Survey(ctx context.Context, node cache.NodeID, verb, text string) ([]Reply, error) {
	return b.collect(ctx, node, verb, text, true)
}

func (b *Bus) collect(ctx context.Context, node cache.NodeID, verb, text string, skipsSuspected bool) ([]Reply, error) {
	hub := b.Hub()
	b.mu.Lock()
	defer b.mu.Unlock()
	if node != 0 {
		return b.awaitReplies(ctx, b.ask(verb, text, func(p *peer) bool { return p.node == node }), skipsSuspected)
	}
	direct := b.ask(verb, text, func(p *peer) bool { return !p.isExcluded() && !b.isBeyondHub(p) })
	onward := b.askOnward(b.peerOf(hub), verb, text)
	replies, err := b.awaitReplies(ctx, direct, skipsSuspected)
	if onward == nil {
		return replies, err
	}
	_, unanswered := b.awaitReplies(ctx, onward, skipsSuspected)
	more, failure := onwardReplies(onward)
	return append(replies, more...), cmp.Or(err, unanswered, failure)
}

// ask sends a request to each linked peer that has a Server and for which addressed returns true.
// The caller holds b.mu.
func (b *Bus) ask(verb, text string, addressed func(*peer) bool) *pendingRequest {
	q := b.newRequest()
	for _, p := range b.peers {
		if p.linked() && p.serves && addressed(p) {
			b.addRecipient(q, p, verb, text)
		}
	}
	return q
}

func (b *Bus) newRequest() *pendingRequest {
	b.lastSerial++
	q := &pendingRequest{id: b.lastSerial, awaited: map[cache.NodeID]bool{}}
	b.requests[q.id] = q
	return q
}

func (b *Bus) addRecipient(q *pendingRequest, p *peer, verb, text string) {
	q.awaited[p.node] = true
	b.send(p, record{kind: requestRecord, number: q.id, name: verb, body: text})
}

func (b *Bus) awaitReplies(ctx context.Context, q *pendingRequest, skipsSuspected bool) ([]Reply, error) {
	defer delete(b.requests, q.id)
	q.skipsSuspected = skipsSuspected
	for _, p := range b.peers {
		if skipsSuspected && !p.isAwaited() {
			delete(q.awaited, p.node)
		}
	}
	err := b.awaitLocked(ctx, func() bool { return len(q.awaited) == 0 })
	return q.replies, cmp.Or(err, q.err)
}

// whenAnswered arranges for then to be called, under Bus.mu, once no more replies to q are awaited.
// It is the non-blocking alternative to awaitReplies.
func (b *Bus) whenAnswered(q *pendingRequest, then func()) {
	q.onAnswered = then
	b.stopAwaiting(q, 0)
}

// stopAwaiting stops waiting for node, because it has replied or its link has closed. It completes
// the request if no other node is awaited.
func (b *Bus) stopAwaiting(q *pendingRequest, node cache.NodeID) {
	delete(q.awaited, node)
	if len(q.awaited) == 0 && q.onAnswered != nil {
		delete(b.requests, q.id)
		q.onAnswered()
	}
	b.wake()
}
