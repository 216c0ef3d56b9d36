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

	"lateral/cache"
)

// Channels carry messages between the fronts of linked nodes: at most once, in the order of
// their sender, to the nodes that are linked when they are sent. They are not kept and not
// acknowledged.
type Channels struct {
	n   *Node
	bus *bus.Bus

	mu             sync.RWMutex // guards what follows
	subscribers    []*func(channel, message string)
	answer         func(question string) string
	lastQuestionID uint64
	waiting        map[uint64]chan peerAnswer // by number of the question
}

type peerAnswer struct {
	from cache.NodeID
	text string
}

// Questions and their answers are messages on channels that no front publishes
// on. Every node answers, one without a front with nothing, so that the asker
// knows for which answers to wait. Both begin with the node that asks and the
// number of its question.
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
		CanReceive: func(bytes int64) bool { return n.local.Limiter.Budget.CanReceive(bytes) },
	})
}

// Bus returns what connects the node's Redis server with those of its peers.
func (n *Node) Bus() *bus.Bus { return n.channels.bus }

// Channels returns those of the node.
func (n *Node) Channels() *Channels { return &n.channels }

// Publish sends a message to every linked node, and returns to how many. It is not delivered
// on this node.
func (c *Channels) Publish(channel, message string) int {
	told := map[cache.NodeID]*mesh.Link{}
	c.publishToRemaining(channel, message, told)
	return len(told)
}

func (c *Channels) publishToRemaining(channel, message string, told map[cache.NodeID]*mesh.Link) {
	for _, e := range c.n.endpoints {
		e.mesh.Publish(channel, message, told)
	}
}

// Hear has the messages of other nodes handed to f, which must not block,
// until stop is called.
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

// Answer has f answer what other nodes Ask. It must not block; nil ends it.
func (c *Channels) Answer(f func(question string) string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.answer = f
}

// Ask returns what the linked nodes answer to a question before ctx ends; those
// without anything to say are left out.
func (c *Channels) Ask(ctx context.Context, question string) (answers []string) {
	answers, _ = c.askAll(ctx, question)
	return slices.DeleteFunc(answers, func(a string) bool { return a == "" })
}

// askAll is Ask with the empty answers, and with the number of linked nodes that have given none.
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

// collectAnswers sends a question, and waits for each node as long as its link lasts. A node that links again at once
// is asked again. Any other is left out, as it would be from a question a moment later.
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
			if len(in) > 0 { // its answer may be among these
				continue
			}
			maxWait -= awaitRelink(ctx, told[awaited[0]], maxWait)
			delete(told, awaited[0])
			c.publishToRemaining(channelAsk, question, told)
		case <-ctx.Done():
			return answers, len(awaited)
		}
	}
}

// maxRelinkWait bridges the moment without a link when a connection is reset or replaced. A question waits that long in
// all, however many hosts have failed.
const maxRelinkWait = time.Second

func awaitRelink(ctx context.Context, ended *mesh.Link, maxWait time.Duration) (waited time.Duration) {
	began := time.Now()
	ctx, cancel := context.WithTimeout(ctx, maxWait)
	defer cancel()
	ended.Successor(ctx)
	return time.Since(began)
}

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
		go func() { // the answer waits for clients, and they may wait for this link
			c.Publish(channelAnswer, message[:questionHeaderSize]+c.n.holds.Answer(message[questionHeaderSize+len(importQuestion):]))
		}()
	case channel == channelAsk:
		text := ""
		if answer != nil {
			text = answer(message[questionHeaderSize:])
		}
		c.Publish(channelAnswer, message[:questionHeaderSize]+text)
	case strings.HasPrefix(message, string(binary.BigEndian.AppendUint64(nil, uint64(c.n.local.Clock.Node)))):
		c.mu.RLock()
		in := c.waiting[binary.BigEndian.Uint64([]byte(message[8:questionHeaderSize]))]
		c.mu.RUnlock()
		select {
		case in <- peerAnswer{from, message[questionHeaderSize:]}:
		default: // the asker has given up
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
