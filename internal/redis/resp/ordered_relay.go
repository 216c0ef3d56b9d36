// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A relayPath passes the commands of a client to the primary, reads too, while this member is behind.
type relayPath struct{ client *client }

// A dataSource is what a request needs of the ordered regions that it uses.
type dataSource bool

const (
	localOnly      dataSource = false
	localOrPrimary dataSource = true // the primary's will do
)

func (s *Server) relays() bool {
	return s.config.Replicator != nil && s.config.Replicator.Reads.Relays()
}

// available reports whether a request may use some regions now.
func (s *Server) available(regions keyspace.Regions, n dataSource) bool {
	relays := n == localOrPrimary && s.relays()
	return regions.All(func(r *keyspace.Region) bool { return (relays && r.Ordered) || r.WhyUnloaded() == nil })
}

// tryRelay takes a request that writes nothing, if this member's copy is not current and the primary's will do.
func (c relayPath) tryRelay(cmd *command.Command, args [][]byte) (taken bool) {
	if !c.client.needsData(cmd) || (c.client.tx.open && !cmd.Has(command.Executes)) {
		return false
	}
	if c.client.sender.Refuses(c.client.server.primary) {
		return false
	}
	loaded := !c.client.server.relays() && c.client.session.CheckLoaded()
	if loaded || !c.mayRelay(cmd, args) {
		return false
	}
	admitted := c.client.admitFor(cmd, args, localOrPrimary)
	switch {
	case !admitted:
	case cmd.Has(command.Probe):
		c.client.sender.Flush()
		if !c.client.closing {
			c.client.executeAdmitted(cmd, args)
		}
	case c.client.server.relays() || !c.client.regionsOf(cmd, args).Loaded():
		c.send(cmd, args)
	default: // it has caught up
		return false
	}
	return true
}

// mayRelay reports whether the primary can answer a request in one of the ways of send.
func (c relayPath) mayRelay(cmd *command.Command, args [][]byte) bool {
	switch {
	case c.isSelfContained(cmd, args):
		return true
	case cmd.Has(command.Connection) && !cmd.Has(command.Executes), cmd.Has(command.Blocking):
		return false
	}
	return c.client.regionsOf(cmd, args).AnyOrdered() && (cmd.Keys.Any() || cmd.Has(command.Executes))
}

// isSelfContained reports whether the words of a request are all that the primary needs.
func (c relayPath) isSelfContained(cmd *command.Command, args [][]byte) bool {
	if cmd.Has(command.Executes) {
		return redis.RelayableTransaction(c.client.session, &c.client.tx.watched, c.client.tx.queued)
	}
	return redis.Relayable(c.client.session, cmd, args)
}

// send has the primary answer a request that writes nothing.
func (c relayPath) send(cmd *command.Command, args [][]byte) {
	if c.client.publishes(cmd) {
		awaitOwnMessages(c.client)
	}
	if c.isSelfContained(cmd, args) && !(c.client.track.on && c.client.cachesScript(cmd)) {
		c.client.forwardToPrimary(cmd, args)
		return
	}
	c.client.sender.Flush()
	switch {
	case c.client.closing:
	case cmd.Has(command.Watches):
		c.client.bound.newRequest().Watch(&c.client.tx.watched, args[1:])
	default:
		c.client.sendBound(cmd, args)
	}
}

// cachesRelayed reports whether the client may cache the next reply, though this member's copy will not tell when
// that is outdated. A client with prefixes may also cache what it writes.
func (c relayPath) cachesRelayed() bool {
	if o := c.client.server.config.Replicator; !c.client.track.on || o.Reads.Current() || o.Light.HearsChanges() {
		return false
	}
	return c.client.track.broadcast || c.client.track.cachesNextRead()
}

// invalidate follows such a reply at once. The client then caches nothing until this member has a current copy.
func (c relayPath) invalidate(cmd *command.Command, args [][]byte) {
	c.client.sender.Flush()
	var keys []string // nil is all
	if !cmd.Has(command.Script | command.Executes | command.Indirect) {
		for key := range cmd.Keys.In(args) {
			keys = append(keys, string(key))
		}
		if keys == nil || (cmd.Has(command.Write) && !c.client.track.broadcast) {
			return
		}
	}
	if c.client.track.redirect == 0 && c.client.out.RESP3 {
		pushInvalidation(&c.client.out, keys)
		return
	}
	trackedClient{c.client, c.client.track.trackMode}.invalidate(keys, 0)
}

// endPipeline is called when the requests that have been read are answered. As in Redis, later ones have a new chance.
func (c *client) endPipeline() {
	if c.sender.Refuses(c.server.primary) && c.early.Len() == 0 {
		c.sender.RefuseRest(nil)
	}
}
