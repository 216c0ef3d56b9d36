// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
)

// In a cache region with Acks=linked, the writes of a pipeline wait for the peers together, just before their
// replies are sent.

// shareAcks decides whether the next request joins the pipeline's wait for the peers. A request that comes alone
// waits by itself, so that it can get an error reply.
func (c *client) shareAcks() {
	waiting := keyspace.HasShared(c.session)
	joins := keyspace.MayShareAcks(c.session) && (waiting || len(c.batch.pending) > 1) && c.usesOnlyKeys(c.batch.command(0))
	if joins {
		keyspace.ShareAcks(c.session, c.dropUnacknowledged)
		return
	}
	keyspace.ShareAcks(c.session, nil)
	// A message, or a write to another kind of region, must not reach a peer before the writes that precede it.
	if waiting {
		c.session.Release()
		c.commit.await()
	}
}

// usesOnlyKeys reports whether a command affects nothing but the keys of the selected database, and never blocks.
// cmd is nil for an unknown command.
func (c *client) usesOnlyKeys(cmd *command.Command) bool {
	const otherEffects = command.Script | command.OtherDatabases | command.Connection | command.MayReplicate | command.Blocking
	switch {
	case cmd == nil:
		return false
	case cmd.Has(command.Executes):
		return !c.tx.has(otherEffects | command.Selects)
	case cmd.Has(command.Queues), c.tx.open && !cmd.Has(command.NoQueue): // nothing runs before EXEC
		return true
	}
	return cmd.Has(command.ReadOnly|command.Write) && !cmd.Has(otherEffects)
}

// dropUnacknowledged is called if the wait of a pipeline fails, which means that this node has lost touch with all
// its peers. The buffered replies would claim too much, so the connection is closed without them.
func (c *client) dropUnacknowledged(why error) {
	c.mutedFrom = 0
	c.out.Truncate(0)
	forwardClient{c}.CloseInDoubt(why)
}
