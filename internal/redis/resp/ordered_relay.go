// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A relayPath passes the commands of a client to the primary, reads too, while this member is behind.
type relayPath struct{ *client }

// A need is what a request needs of the ordered regions that it uses.
type need bool

const (
	ownCopy need = false
	anyCopy need = true // the primary's will do
)

// needOf returns the need of a request that the primary can answer. What a client caches is invalidated by
// this member's copy.
func (c relayPath) needOf(cmd *command.Command) need {
	if c.track.on && cmd.Has(command.ReadOnly|command.Script|command.Executes) {
		return ownCopy
	}
	return anyCopy
}

func (s *Server) relays() bool { return s.config.Order != nil && s.config.Order.Relays() }

// available reports whether a request may use some regions now.
func (s *Server) available(regions keyspace.Regions, n need) bool {
	relays := n == anyCopy && s.relays()
	return regions.All(func(r *keyspace.Region) bool { return (relays && r.Ordered) || r.WhyUnloaded() == nil })
}

// try takes a request that writes nothing, if this member's copy is not current and the primary's will do.
func (c relayPath) try(cmd *command.Command, args [][]byte) (taken bool) {
	if !c.needsData(cmd) || (c.tx.open && !cmd.Has(command.Executes)) {
		return false
	}
	if c.sender.Refuses(c.server.primary) {
		return false
	}
	loaded := !c.server.relays() && c.session.CheckLoaded()
	if loaded || !c.suits(cmd, args) {
		return false
	}
	admitted := c.admitFor(cmd, args, anyCopy)
	switch {
	case !admitted:
	case cmd.Has(command.Probe):
		c.sender.Flush()
		if !c.closing {
			c.carryOut(cmd, args)
		}
	case c.server.relays() || !c.regionsOf(cmd, args).Loaded():
		c.forwardToPrimary(cmd, args)
	default: // it has caught up
		return false
	}
	return true
}

func (c relayPath) suits(cmd *command.Command, args [][]byte) bool {
	switch {
	case c.needOf(cmd) == ownCopy:
		return false
	case cmd.Has(command.Executes):
		return redis.RelayableTransaction(c.session, &c.tx.watched, c.tx.queued)
	}
	return redis.Relayable(c.session, cmd, args)
}

// missesMemory reports whether a read may need a key that this member's tiers lack, or have in an older version. All of
// it goes to the primary then, so that it sees one instant.
func (c relayPath) missesMemory(cmd *command.Command, args [][]byte) bool {
	mayLack := func(r *keyspace.Region) bool {
		ask := c.server.config.TiersMayLack
		return r.Ordered && r.Asks() && ask != nil && ask(r.Name())
	}
	switch {
	case !c.needsData(cmd):
		return false
	case cmd.Has(command.Executes | command.Script | command.Indirect):
		return slices.ContainsFunc(c.regionsOf(cmd, args), mayLack) && c.suits(cmd, args)
	}
	for arg := range cmd.Keys.In(args) {
		if k := c.session.Key(arg); k.Evicted() && mayLack(k.Region) {
			return c.suits(cmd, args)
		}
	}
	return false
}

// endPipeline is called when the requests that have been read are answered. As in Redis, later ones have a new chance.
func (c *client) endPipeline() {
	if c.sender.Refuses(c.server.primary) && c.early.Len() == 0 {
		c.sender.RefuseRest(nil)
	}
}
