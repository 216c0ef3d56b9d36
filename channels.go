// SPDX-License-Identifier: Apache-2.0

package lateral

import (
	"context"

	"lateral/internal/app/node"
)

// Channels carry messages between the fronts of linked nodes: at most once, in the order of
// their sender, to the nodes that are linked when they are sent. They are not kept and not
// acknowledged.
type Channels struct{ c *node.Channels }

// Channels returns those of the node.
func (n *Node) Channels() *Channels { return &n.channels }

// Publish sends a message to every linked node, and returns to how many. It is not delivered
// on this node.
func (c *Channels) Publish(channel, message string) int { return c.c.Publish(channel, message) }

// Hear has the messages of other nodes handed to f, which must not block,
// until stop is called.
func (c *Channels) Hear(f func(channel, message string)) (stop func()) { return c.c.Hear(f) }

// Answer has f answer what other nodes Ask. It must not block; nil ends it.
// A question may come twice if the link is replaced meanwhile.
func (c *Channels) Answer(f func(question string) string) { c.c.Answer(f) }

// Ask returns what the linked nodes answer to a question before ctx ends; those
// without anything to say are left out, and so are those that lose their link.
func (c *Channels) Ask(ctx context.Context, question string) (answers []string) {
	return c.c.Ask(ctx, question)
}
