// SPDX-License-Identifier: Apache-2.0

package node

import (
	"context"
	"encoding/binary"
	"slices"
	"strings"
	"sync"

	"lateral/internal/cluster/mesh/bus"

	"lateral/cache"
)

// Channels carry messages between the fronts of linked nodes: at most once, in the order of
// their sender, to the nodes that are linked when they are sent. They are not kept and not
// acknowledged.
type Channels struct {
	n   *Node
	bus *bus.Bus

	mu      sync.RWMutex // guards what follows
	hearers []*func(channel, message string)
	answer  func(question string) string
	asked   uint64
	waiting map[uint64]chan string // by number of the question
}

// Questions and their answers are messages on channels that no front publishes
// on. Every node answers, one without a front with nothing, so that the asker
// knows for how many answers to wait. Both begin with the node that asks and the
// number of its question.
const (
	channelAsk    = "\x00lateral:ask"
	channelAnswer = "\x00lateral:answer"
	askHead       = 16
)

func (c *Channels) open(n *Node) {
	c.n = n
	c.bus = bus.New(bus.Config{
		Deliver: func(t bus.Topic, text string) { c.deliverToProgram(t.CompatChannel(), text) },
		Hub:     n.hub,
	})
}

// Bus returns what connects the node's Redis server with those of its peers.
func (n *Node) Bus() *bus.Bus { return n.channels.bus }

// Channels returns those of the node.
func (n *Node) Channels() *Channels { return &n.channels }

// Publish sends a message to every linked node, and returns to how many. It is not delivered
// on this node.
func (c *Channels) Publish(channel, message string) int {
	told := map[cache.NodeID]bool{c.n.local.Clock.Node: true}
	for _, e := range c.n.endpoints {
		e.mesh.Publish(channel, message, told)
	}
	return len(told) - 1
}

// Hear has the messages of other nodes handed to f, which must not block,
// until stop is called.
func (c *Channels) Hear(f func(channel, message string)) (stop func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.hearers = append(slices.Clone(c.hearers), &f)
	c.bus.SetSubscribers(bus.Topic{Kind: bus.Everything}, len(c.hearers))
	return func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.hearers = slices.DeleteFunc(slices.Clone(c.hearers), func(h *func(string, string)) bool { return h == &f })
		c.bus.SetSubscribers(bus.Topic{Kind: bus.Everything}, len(c.hearers))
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

// askAll is Ask with the empty answers, and with the number of nodes that have given none.
func (c *Channels) askAll(ctx context.Context, question string) (answers []string, silent int) {
	in := make(chan string, 256)
	c.mu.Lock()
	c.asked++
	id := c.asked
	if c.waiting == nil {
		c.waiting = map[uint64]chan string{}
	}
	c.waiting[id] = in
	c.mu.Unlock()
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		delete(c.waiting, id)
	}()
	head := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, uint64(c.n.local.Clock.Node)), id)
	asked := c.Publish(channelAsk, string(head)+question)
	for range asked {
		select {
		case a := <-in:
			answers = append(answers, a)
		case <-ctx.Done():
			return answers, asked - len(answers)
		}
	}
	return answers, 0
}

func (c *Channels) deliver(channel, message string) {
	c.mu.RLock()
	answer := c.answer
	c.mu.RUnlock()
	switch {
	case channel != channelAsk && channel != channelAnswer:
		c.bus.CompatDeliver(channel, message)
		c.deliverToProgram(channel, message)
	case len(message) < askHead:
	case channel == channelAsk && strings.HasPrefix(message[askHead:], importQuestion):
		go func() { // the answer waits for clients, and they may wait for this link
			c.Publish(channelAnswer, message[:askHead]+c.n.holds.Answer(message[askHead+len(importQuestion):]))
		}()
	case channel == channelAsk:
		text := ""
		if answer != nil {
			text = answer(message[askHead:])
		}
		c.Publish(channelAnswer, message[:askHead]+text)
	case strings.HasPrefix(message, string(binary.BigEndian.AppendUint64(nil, uint64(c.n.local.Clock.Node)))):
		c.mu.RLock()
		in := c.waiting[binary.BigEndian.Uint64([]byte(message[8:askHead]))]
		c.mu.RUnlock()
		select {
		case in <- message[askHead:]:
		default: // the asker has given up
		}
	}
}

func (c *Channels) deliverToProgram(channel, message string) {
	c.mu.RLock()
	hearers := c.hearers
	c.mu.RUnlock()
	for _, h := range hearers {
		(*h)(channel, message)
	}
}
