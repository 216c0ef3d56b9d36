// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A relayPath sends a client's reads to the primary while this host's replica is not in sync.
type relayPath struct{ client *client }

// A dataSource says which replica of a database a request can use.
type dataSource bool

const (
	// localOnly requires this host's own replica to be loaded.
	localOnly dataSource = false
	// localOrPrimary is also satisfied if the request can be relayed to the primary.
	localOrPrimary dataSource = true
)

// available reports whether a request can use the given regions right now.
func (s *Server) available(regions keyspace.Regions, source dataSource) bool {
	relays := source == localOrPrimary && s.host.Relays()
	return regions.All(func(r *keyspace.Region) bool {
		return (relays && r.Ordered && r.ModeRefusal() == "") || r.WhyUnloaded() == nil
	})
}

// tryRelay handles a read-only request by sending it to the primary, if this host's replica is not
// in sync and the primary can answer it. It returns false if the request should run locally.
func (c relayPath) tryRelay(cmd *command.Command, args [][]byte) (taken bool) {
	if !c.client.needsData(cmd) || (c.client.tx.open && !cmd.Has(command.Executes)) {
		return false
	}
	if c.client.sender.Refuses(c.client.server.primary) {
		return false
	}
	loaded := !c.client.server.host.Relays() && c.client.session.CheckLoaded()
	if loaded || !c.mayRelay(cmd, args) {
		return false
	}
	admitted := c.client.admitFor(cmd, args, localOrPrimary)
	switch {
	case !admitted:
	case cmd.Has(command.Probe):
		// A probe such as PING only had to wait until data was available. It is answered here.
		c.client.sender.Flush()
		if !c.client.closing {
			c.client.executeAdmitted(cmd, args)
		}
	case c.client.server.host.Relays() || !c.client.regionsOf(cmd, args).Loaded():
		c.send(cmd, args)
	default: // The replica caught up during the wait.
		return false
	}
	return true
}

// mayRelay reports whether the primary can answer a request, either from its arguments alone or
// with additional data from this host.
func (c relayPath) mayRelay(cmd *command.Command, args [][]byte) bool {
	switch {
	case c.isSelfContained(cmd, args):
		return true
	case cmd.Has(command.Connection) && !cmd.Has(command.Executes), cmd.Has(command.Blocking):
		return false
	}
	return c.client.regionsOf(cmd, args).AnyOrdered() && (cmd.Keys.Any() || cmd.Has(command.Executes))
}

// isSelfContained reports whether the primary can run a request from its arguments alone, without
// anything from this host.
func (c relayPath) isSelfContained(cmd *command.Command, args [][]byte) bool {
	if cmd.Has(command.Executes) {
		return redis.RelayableTransaction(c.client.session, &c.client.tx.watched, c.client.tx.queued)
	}
	return redis.Relayable(c.client.session, cmd, args)
}

// send sends a read-only request to the primary: as a plain forwarded command if possible, and
// otherwise as a redis.BoundRequest, with additional data from this host.
func (c relayPath) send(cmd *command.Command, args [][]byte) {
	c.client.commit.settle()
	if c.client.publishes(cmd) {
		c.client.pubsub.AwaitOwnMessages()
	}
	if c.isSelfContained(cmd, args) && !c.client.cachesScript(cmd) {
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

// cachesRelayed reports whether the client may cache the next reply while this host, which is not
// in sync, cannot detect changes to its keys. That includes the reply to a write in BCAST mode,
// where a client may cache what it writes.
func (c relayPath) cachesRelayed() bool {
	if o := c.client.server.host.Replicator; !c.client.pubsub.Tracking.On || o.Reads.HasLease() || o.Light.TracksChanges() {
		return false
	}
	return c.client.pubsub.Tracking.Broadcast || c.client.pubsub.CachesNextRead()
}

// invalidate sends an invalidation right after a reply whose keys this host cannot track (see
// cachesRelayed). The client therefore caches nothing until this host's replica is in sync.
func (c relayPath) invalidate(cmd *command.Command, args [][]byte) {
	c.client.sender.Flush()
	var keys []string // nil means all keys
	if !cmd.Has(command.Script | command.Executes | command.Indirect) {
		for key := range cmd.Keys.In(args) {
			keys = append(keys, string(key))
		}
		if keys == nil || (cmd.Has(command.Write) && !c.client.pubsub.Tracking.Broadcast) {
			return
		}
	}
	c.client.pubsub.InvalidateAfterReply(keys)
}

// endPipeline stops refusing commands with LOADING once all requests that were read have been
// answered. As in Redis, later requests are tried afresh.
func (c *client) endPipeline() {
	if c.sender.Refuses(c.server.primary) && c.early.Len() == 0 {
		c.sender.RefuseRest(nil)
	}
}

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
	o := c.server.host.Replicator
	if o == nil || !c.publishes(cmd) || o.Reads.HasLease() || !c.session.Database().Base.Ordered {
		return false
	}
	if v := o.View(); v != nil && len(v.Hosts) == 1 && v.Primary == o.Self() { // A single host cannot be partitioned.
		return false
	}
	return c.server.host.CheckRole() == nil // a host whose role cannot publish refuses the command at once instead
}
