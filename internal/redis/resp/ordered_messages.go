// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/redis/command"
)

// A host without a lease may be partitioned, and may never reconnect. It could then neither deliver
// a message nor tell the subscribers that the message was lost. On such a host, PUBLISH therefore
// needs the primary, as a read does: it is relayed, waits, or is refused.
//
// A light host never has this lease, so it publishes through the primary too. That is also
// necessary because only the primary is connected to all other light hosts.

func isPublish(cmd *command.Command) bool { return cmd.Replicates() && cmd.Category == "pubsub" }

// publishes reports whether a request is PUBLISH or SPUBLISH, or the EXEC of a transaction that
// contains one.
func (c *client) publishes(cmd *command.Command) bool {
	if cmd.Has(command.Executes) {
		return slices.ContainsFunc(c.tx.queued, func(q command.Request) bool { return isPublish(q.Command) })
	}
	return isPublish(cmd)
}

// publishesByPrimary reports whether a request publishes messages that must be sent by the primary
// rather than by this host.
func (c *client) publishesByPrimary(cmd *command.Command) bool {
	o := c.server.config.Replicator
	if o == nil || !c.publishes(cmd) || o.Reads.HasLease() || !c.session.Database().Base.Ordered {
		return false
	}
	if v := o.View(); v != nil && len(v.Hosts) == 1 && v.Primary == o.Self() { // A single host cannot be partitioned.
		return false
	}
	return c.server.checkRole() == nil // a host whose role cannot publish refuses the command at once instead
}
