// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"strings"
	"sync"
	"sync/atomic"
)

// This file provides what CLIENT LIST and INFO clients show about clients that other goroutines are
// serving.

// A clientState is a copy of the fields that only a client's own goroutine may read.
type clientState struct {
	channels, patterns, shardChannels int
	queued, queuedBytes               int // the commands since MULTI; queued is -1 outside a transaction
	watched                           int
	redirect                          int64 // see trackState.redirectID
	protocol                          int64
}

// initialClientState is the state of a new connection.
var initialClientState = clientState{queued: -1, redirect: -1, protocol: 2}

// stateOf returns the current state of a client. The caller must hold c.mu.
func stateOf(c *client) clientState {
	names := &c.subscriptions.names
	state := clientState{
		channels: len(names[byChannel]), patterns: len(names[byPattern]), shardChannels: len(names[byShardChannel]),
		queued: -1, watched: c.tx.watched.Len(), redirect: c.track.redirectID(), protocol: c.protocolVersion(),
	}
	if c.tx.open {
		state.queued, state.queuedBytes = c.tx.length(), c.tx.bytes
	}
	return state
}

// addFlags adds Redis's letters for an open transaction and for client-side caching to the result
// of flagsOf.
func (state clientState) addFlags(flags string) string {
	flags = strings.TrimPrefix(flags, "N") // N means that there is no other letter
	if state.queued >= 0 {
		flags += "x"
	}
	if state.redirect >= 0 {
		flags += "t"
	}
	return cmp.Or(flags, "N")
}

// A publishedState holds a client's state at its last reply, for other goroutines.
type publishedState struct {
	// mu guards state; no other lock is taken under it. The writer also holds client.mu, and so may
	// read state without mu.
	mu       sync.Mutex
	state    clientState
	watching atomic.Bool // state.watched > 0; lets INFO count the clients without locking each
}

// update publishes the client's state. Most requests do not change the state, and then take no lock.
func (p *publishedState) update(c *client) {
	state := stateOf(c)
	if state == p.state {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.state = state
	p.watching.Store(state.watched > 0)
}

func (p *publishedState) load() clientState {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.state
}

// clientBuffers describes the memory of a client, in bytes. Buffers of up to unchargedSize count as
// 0, because the budget does not track them.
type clientBuffers struct {
	input, reply, total int64
	unsent              int64 // the replies and messages that the client has not read
	segments            int   // the length of the output queue
}

func buffersOf(c *client) (b clientBuffers) {
	c.output.mu.Lock()
	b.unsent, b.segments = int64(c.output.size), len(c.output.queue)
	c.output.mu.Unlock()

	a := &c.memory
	a.budget.mu.Lock()
	defer a.budget.mu.Unlock()
	b.input, b.reply = a.inputLocked(), a.sizes[replyBuffer]
	b.unsent += a.sizes[pushBuffer]
	b.total = max(a.held, b.unsent) // a streamed reply is unsent, but not charged
	return b
}

func (a *account) inputLocked() int64 { return a.sizes[requestBuffer] + a.sizes[earlyBuffer] }

// A clientCensus holds the values of INFO clients that require a visit to each client.
type clientCensus struct {
	subscribers, watchers       int
	largestInput, largestOutput int64
}

func (s *Server) takeClientCensus() (census clientCensus) {
	for _, c := range s.allClients() {
		census.subscribers += oneIf(c.subscribed.Load())
		census.watchers += oneIf(c.published.watching.Load())
	}
	s.budget.mu.Lock()
	defer s.budget.mu.Unlock()
	for a := range s.budget.holders {
		census.largestInput = max(census.largestInput, a.inputLocked())
		census.largestOutput = max(census.largestOutput, a.sizes[outputBuffer]+a.sizes[pushBuffer])
	}
	return census
}
