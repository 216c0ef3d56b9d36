// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/app/node"
)

// Channels sends messages between linked nodes, as the Redis API does for pub/sub. A message goes
// to the nodes that are linked when it is sent, and arrives at most once. Messages from one sender
// arrive in order. They are neither stored nor acknowledged.
type Channels struct{ c *node.Channels }

// Channels returns the node's interface for sending messages to other nodes.
func (n *Node) Channels() *Channels { return &n.channels }

// Publish sends a message to every linked node, and returns the number of those nodes. The message
// is not delivered on this node.
func (c *Channels) Publish(channel, message string) int { return c.c.Publish(channel, message) }

// Hear calls f for every message that another node publishes, until stop is called. f must not
// block.
func (c *Channels) Hear(f func(channel, message string)) (stop func()) { return c.c.Hear(f) }

// Answer sets f as the handler for questions that other nodes send with [Channels.Ask]. A nil f
// removes the handler. f must not block. A question may arrive twice if the link is replaced while
// it is pending.
func (c *Channels) Answer(f func(question string) string) { c.c.Answer(f) }

// Ask sends a question to all linked nodes, and returns the non-empty answers that arrive before
// ctx is done. If a link breaks meanwhile, the question is sent again when that node reconnects. A
// node that does not reconnect within about a second is left out.
func (c *Channels) Ask(ctx context.Context, question string) (answers []string) {
	return c.c.Ask(ctx, question)
}
