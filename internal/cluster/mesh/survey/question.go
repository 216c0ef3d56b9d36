// SPDX-License-Identifier: Apache-2.0

package survey

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// This file lets a node put a question to all linked nodes, over all of its meshes, and collect
// their answers. Imports use it to hold the other nodes' clients (package bulkload).
//
// Questions and answers travel in message frames, on two channels. Both start with the ID of the asking
// node and the ID of the question, 8 bytes each. A question continues with "import " and its text, and
// an answer with its text. Answers are sent to all nodes.

// ExchangeConfig configures an Exchange.
type ExchangeConfig struct {
	Node   cache.NodeID
	Meshes func() []*mesh.Mesh
	// Answer answers the question of another node. It may block. A question arrives twice if its link is
	// replaced while it is pending.
	Answer func(question string) string
}

// An Exchange sends one node's questions and answers. Its methods may be called concurrently.
type Exchange struct {
	config ExchangeConfig

	mu             sync.Mutex // guards the fields below
	lastQuestionID uint64
	waiting        map[uint64]chan peerAnswer // questions that await answers, by question ID
}

type peerAnswer struct {
	from cache.NodeID
	text string
}

// These constants are part of the wire format.
const (
	channelAsk         = "\x00lateral:ask"
	channelAnswer      = "\x00lateral:answer"
	questionPrefix     = "import "
	questionHeaderSize = 16
)

// NewExchange returns an Exchange. The caller must pass it the message frames of each mesh; see Deliver.
func NewExchange(c ExchangeConfig) *Exchange {
	return &Exchange{config: c, waiting: map[uint64]chan peerAnswer{}}
}

// publishToRemaining sends a message to each connected node that has not been sent it yet. The map
// sentTo records those that have, each with the link that was used, and is updated.
func (c *Exchange) publishToRemaining(channel, message string, sentTo map[cache.NodeID]*mesh.Link) {
	for _, m := range c.config.Meshes() {
		m.Publish(channel, message, sentTo)
	}
}

// Ask sends a question to all connected nodes and returns their answers.
// silent is the number of nodes that had not answered when ctx was done.
func (c *Exchange) Ask(ctx context.Context, question string) (answers []string, silent int) {
	in := make(chan peerAnswer, 256)
	c.mu.Lock()
	c.lastQuestionID++
	id := c.lastQuestionID
	c.waiting[id] = in
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.waiting, id)
	}()
	head := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(c.config.Node)), id)
	return c.collectAnswers(ctx, string(head)+questionPrefix+question, in)
}

// collectAnswers sends a question, and waits for each node's answer for as long as the link to that
// node is up. If a link breaks and the node reconnects at once, the question is sent to it again. A
// node that does not reconnect is skipped, just as it would be by a question asked a moment later.
func (c *Exchange) collectAnswers(ctx context.Context, question string, in <-chan peerAnswer) (answers []string, silent int) {
	told := map[cache.NodeID]*mesh.Link{}
	answered := map[cache.NodeID]bool{}
	maxWait := maxRelinkWait
	c.publishToRemaining(channelAsk, question, told)
	for {
		awaited := slices.DeleteFunc(slices.Sorted(maps.Keys(told)), func(node cache.NodeID) bool { return answered[node] })
		if len(awaited) == 0 {
			return answers, 0
		}
		select {
		case a := <-in:
			if !answered[a.from] {
				answers = append(answers, a.text)
			}
			answered[a.from] = true
		case <-told[awaited[0]].Done():
			// The node may have answered before its link closed, so read the queued answers first.
			if len(in) > 0 {
				continue
			}
			// Give the node a moment to reconnect. Then send the question to it again, and to any
			// node that has connected since.
			maxWait -= awaitRelink(ctx, told[awaited[0]], maxWait)
			delete(told, awaited[0])
			c.publishToRemaining(channelAsk, question, told)
		case <-ctx.Done():
			return answers, len(awaited)
		}
	}
}

// maxRelinkWait covers the short gap while a connection is reset or replaced. It is the total for
// one question, regardless of how many hosts have failed.
const maxRelinkWait = time.Second

// awaitRelink waits up to maxWait for a new link to replace a closed one, and returns the time
// spent.
func awaitRelink(ctx context.Context, ended *mesh.Link, maxWait time.Duration) (waited time.Duration) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	ended.Successor(ctx)
	return time.Since(began)
}

// Deliver handles a message frame from a peer. It implements mesh.Config.Message.
func (c *Exchange) Deliver(from cache.NodeID, channel, message string) {
	if len(message) < questionHeaderSize {
		return
	}
	header, text := message[:questionHeaderSize], message[questionHeaderSize:]
	switch {
	case channel == channelAsk && strings.HasPrefix(text, questionPrefix):
		// Answer in a separate goroutine: the answer waits for running client commands, which may
		// in turn be waiting for this link.
		go func() {
			answer := c.config.Answer(text[len(questionPrefix):])
			c.publishToRemaining(channelAnswer, header+answer, map[cache.NodeID]*mesh.Link{})
		}()
		// Answers go to all nodes. Accept only the answers to this node's questions.
	case channel == channelAnswer && binary.BigEndian.Uint64([]byte(header)) == uint64(c.config.Node):
		c.mu.Lock()
		in := c.waiting[binary.BigEndian.Uint64([]byte(header[8:]))]
		c.mu.Unlock()
		select {
		case in <- peerAnswer{from, text}:
		default: // the question has finished, or its queue is full
		}
	}
}
