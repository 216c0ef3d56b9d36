// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/cluster/mesh"
	"lateral/internal/cluster/mesh/bus"

	"lateral/internal/base/cache"
)

// Channels carries publish/subscribe messages between connected nodes. A message is delivered at
// most once, in the order in which its sender published it, to the nodes that are connected at that
// moment. Messages are neither stored nor acknowledged.
type Channels struct {
	n   *Node
	bus *bus.Bus

	mu sync.RWMutex // guards the fields below
	// subscribers holds the callbacks registered with Hear. The slice is replaced rather than
	// modified, so it can be iterated without the lock.
	subscribers    []*func(channel, message string)
	answer         func(question string) string
	lastQuestionID uint64
	waiting        map[uint64]chan peerAnswer // questions that await answers, by question ID
}

type peerAnswer struct {
	from cache.NodeID
	text string
}

// Ask sends questions and answers as messages on two reserved channels. Every node replies, with an
// empty answer if it has no Answer callback, so the asking node knows how many replies to wait for.
// Both kinds of message start with a header: the ID of the asking node and the question ID, 8 bytes
// each.
const (
	channelAsk         = "\x00lateral:ask"
	channelAnswer      = "\x00lateral:answer"
	questionHeaderSize = 16
)

func (c *Channels) open(n *Node) {
	c.n = n
	c.bus = bus.New(bus.Config{
		Deliver:    func(t bus.Topic, text string) { c.deliverToProgram(t.CompatChannel(), text) },
		Hub:        n.hub,
		DownAfter:  n.downAfter,
		CanReceive: func(bytes int64) bool { return n.local.Limiter.Budget.CanReceive(bytes) },
	})
}

// Bus returns the message bus that connects this node's Redis server with the Redis servers of its
// peers.
func (n *Node) Bus() *bus.Bus { return n.channels.bus }

// Channels returns the node's publish/subscribe channels.
func (n *Node) Channels() *Channels { return &n.channels }

// Publish sends a message to every connected node, and returns the number of those nodes. The
// message is not delivered on this node.
func (c *Channels) Publish(channel, message string) int {
	told := map[cache.NodeID]*mesh.Link{}
	c.publishToRemaining(channel, message, told)
	return len(told)
}

// publishToRemaining sends a message to each connected node that has not been sent it yet. The map
// sentTo records those that have, each with the link that was used, and is updated.
func (c *Channels) publishToRemaining(channel, message string, sentTo map[cache.NodeID]*mesh.Link) {
	for _, e := range c.n.endpoints {
		e.mesh.Publish(channel, message, sentTo)
	}
}

// Hear calls f for each message from another node, until stop is called. f must not block.
func (c *Channels) Hear(f func(channel, message string)) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.subscribers = append(slices.Clone(c.subscribers), &f)
	c.bus.SetSubscribers(bus.Topic{Kind: bus.Everything}, len(c.subscribers))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.subscribers = slices.DeleteFunc(slices.Clone(c.subscribers), func(h *func(string, string)) bool { return h == &f })
		c.bus.SetSubscribers(bus.Topic{Kind: bus.Everything}, len(c.subscribers))
	}
}

// Answer sets the function that answers the questions that other nodes send with Ask. f must not
// block. A nil f removes the function.
func (c *Channels) Answer(f func(question string) string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answer = f
}

// Ask sends a question to all connected nodes, and returns the non-empty answers that arrive before
// ctx is done.
func (c *Channels) Ask(ctx context.Context, question string) (answers []string) {
	answers, _ = c.askAll(ctx, question)
	return slices.DeleteFunc(answers, func(a string) bool { return a == "" })
}

// askAll sends a question to all connected nodes and returns their answers, including empty ones.
// silent is the number of nodes that had not answered when ctx was done.
func (c *Channels) askAll(ctx context.Context, question string) (answers []string, silent int) {
	in := make(chan peerAnswer, 256)
	c.mu.Lock()
	c.lastQuestionID++
	id := c.lastQuestionID
	if c.waiting == nil {
		c.waiting = map[uint64]chan peerAnswer{}
	}
	c.waiting[id] = in
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.waiting, id)
	}()
	head := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(c.n.local.Clock.Node)), id)
	return c.collectAnswers(ctx, string(head)+question, in)
}

// collectAnswers sends a question, and waits for each node's answer for as long as the link to that
// node is up. If a link breaks and the node reconnects at once, the question is sent to it again. A
// node that does not reconnect is skipped, just as it would be by a question asked a moment later.
func (c *Channels) collectAnswers(ctx context.Context, question string, in <-chan peerAnswer) (answers []string, silent int) {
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

// deliver handles a channel message from a peer: an ordinary message, a question, or an answer to a
// question of this node.
func (c *Channels) deliver(from cache.NodeID, channel, message string) {
	c.mu.RLock()
	answer := c.answer
	c.mu.RUnlock()
	switch {
	case channel != channelAsk && channel != channelAnswer:
		c.bus.CompatDeliver(channel, message)
		c.deliverToProgram(channel, message)
	case len(message) < questionHeaderSize:
	case channel == channelAsk && strings.HasPrefix(message[questionHeaderSize:], importQuestion):
		// Answer in a separate goroutine: the answer waits for running client commands, which may
		// in turn be waiting for this link.
		go func() {
			c.Publish(channelAnswer, message[:questionHeaderSize]+c.n.holds.Answer(message[questionHeaderSize+len(importQuestion):]))
		}()
	case channel == channelAsk:
		text := ""
		if answer != nil {
			text = answer(message[questionHeaderSize:])
		}
		c.Publish(channelAnswer, message[:questionHeaderSize]+text)
	// Answers go to all nodes. Accept only the answers to this node's questions.
	case strings.HasPrefix(message, string(binary.BigEndian.AppendUint64(nil, uint64(c.n.local.Clock.Node)))):
		c.mu.RLock()
		in := c.waiting[binary.BigEndian.Uint64([]byte(message[8:questionHeaderSize]))]
		c.mu.RUnlock()
		select {
		case in <- peerAnswer{from, message[questionHeaderSize:]}:
		default: // the question has finished, or its queue is full
		}
	}
}

func (c *Channels) deliverToProgram(channel, message string) {
	c.mu.RLock()
	hearers := c.subscribers
	c.mu.RUnlock()
	for _, h := range hearers {
		(*h)(channel, message)
	}
}
