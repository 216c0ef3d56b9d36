// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/redis/command"
)

// A host without a lease may be cut off, and may never link again. It could then neither deliver a message nor have the
// subscribers told of its loss. So there a message needs the primary as a read does: it is relayed, waits, or is refused.
// A light host has no such lease, and the primary is linked with all other light hosts.

func isPublish(cmd *command.Command) bool { return cmd.Replicates() && cmd.Category == "pubsub" }

// publishes reports whether a request is PUBLISH or SPUBLISH, or carries out a transaction with one.
func (c *client) publishes(cmd *command.Command) bool {
	if cmd.Has(command.Executes) {
		return slices.ContainsFunc(c.tx.queued, func(q command.Request) bool { return isPublish(q.Command) })
	}
	return isPublish(cmd)
}

// publishesByPrimary reports whether the messages of a request must not leave from this host.
func (c *client) publishesByPrimary(cmd *command.Command) bool {
	o := c.server.config.Replicator
	if o == nil || !c.publishes(cmd) || o.Reads.Current() || !c.session.Database().Base.Ordered {
		return false
	}
	if v := o.View(); v != nil && len(v.Hosts) == 1 && v.Primary == o.Self() { // it has no one to be cut off from
		return false
	}
	return c.server.checkRole() == nil // else the command is refused at once
}
