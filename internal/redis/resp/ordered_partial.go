// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/db/order"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A partialPath serves a client of a host whose memory lacks keys: a light host, or a follower with tiers. Such a host
// answers a read if it holds all its keys. Otherwise all of the read goes to the primary, so that it sees one instant.
type partialPath struct {
	*client
	grants    []*order.Grant // of the current read
	announced uint64         // announcements.count when the current bound request was sent
	missed    bool           // the current request has found that it needs the primary
}

func (s *Server) isLight() bool { return s.config.Order != nil && s.config.Order.IsLight() }

// lacksKeys reports whether a follower with tiers relays a request that writes nothing. One that it does not relay may
// still miss a key, and then comes here again.
func (c *partialPath) lacksKeys(cmd *command.Command, args [][]byte) bool {
	if c.missed {
		return true
	}
	if !c.session.MayFetch() || !c.needsData(cmd) {
		return false
	}
	_, blocks := c.sender.WaitOf(cmd, args)
	if blocks || cmd.Has(command.Executes) { // it could not start again
		return slices.ContainsFunc(c.regionsOf(cmd, args), (*keyspace.Region).NeedsPrimary)
	}
	for arg := range cmd.Keys.In(args) {
		if k := c.session.Key(arg); k.Evicted() && k.Region.NeedsPrimary() {
			return true
		}
	}
	return false
}

// placeOfRelayed returns how such a request goes to the primary. This copy cannot report every change of a key that it
// lacks, so a client that may cache the reply needs the versions that a bound request brings.
func (c *partialPath) placeOfRelayed(cmd *command.Command, args [][]byte) redis.Place {
	bound := c.track.on && (cmd.Keys.Any() || cmd.Has(command.Executes))
	if _, blocks := c.sender.WaitOf(cmd, args); blocks { // its reply is never cached
		bound = false
	}
	if bound || !c.relay.suits(cmd, args) {
		return redis.Bound
	}
	return redis.OnPrimary
}

// repeat provides what a request has missed, and routes it again.
func (c *partialPath) repeat(cmd *command.Command, args [][]byte) {
	c.missed = keyspace.TakeMiss(c.session) == keyspace.MissedRelay
	keyspace.FetchWanted(c.session)
	c.route(cmd, args, nil)
	c.missed = false
}

// readHeld answers a read on a light host. After false it has written nothing.
func (c *partialPath) readHeld(cmd *command.Command, args [][]byte) (answered bool) {
	o := c.server.config.Order
	defer c.forgetGrants()
	inTurn := !c.sender.Pending() && !c.sender.Refuses(c.server.primary) && !c.peers.forwarded && c.server.paused.Load() == nil
	if !inTurn || !c.findAll(cmd, args) {
		return false
	}
	caches := c.relay.cachesRelayed()
	from, tx := len(c.out.B), c.tx
	hits, misses := c.session.Hits, c.session.Misses
	if cmd.Has(command.Executes) || cmd.IsSlow(args) {
		c.session.Release()
	}
	if cmd.IsSlow(args) {
		c.session.MayWait()
	}
	if !cmd.Has(command.Executes) {
		c.session.Share()
	}
	c.trackReads(cmd, args)
	c.runner.Run(cmd, &c.out, args)
	c.session.Finish() // it has written nothing that could fail
	if !o.Light.Granted(c.grants) {
		c.out.Truncate(from)
		c.tx, c.session.Hits, c.session.Misses = tx, hits, misses
		return false
	}
	o.Light.CountRead(true)
	c.tally.noteReply(&c.server.counts, c.tally.command, c.out.B, from)
	if !cmd.Has(command.Executes) {
		c.track.afterCommand()
	}
	if caches {
		c.relay.invalidate(cmd, args)
	}
	return true
}

func (c *partialPath) forgetGrants() {
	clear(c.grants)
	c.grants = c.grants[:0]
}

// findAll collects the grants of a command, or of a transaction that only reads.
func (c *partialPath) findAll(cmd *command.Command, args [][]byte) (held bool) {
	if !cmd.Has(command.Executes) {
		return !c.tx.open && c.find(cmd, args)
	}
	if !c.tx.runnable() || len(c.tx.queued) == 0 || c.tx.watched.Size() > 0 || c.tx.isLarge() {
		return false
	}
	return !slices.ContainsFunc(c.tx.queued, func(q command.Request) bool { return !c.find(q.Command, q.Args) })
}

func (c *partialPath) find(cmd *command.Command, args [][]byte) (held bool) {
	if !redis.ReadsHeld(cmd, args) {
		return false
	}
	for arg := range cmd.Keys.In(args) {
		k := c.session.Key(arg)
		g := c.server.config.Order.Light.FindGrant(k.Region.Name(), k.Name)
		if g == nil {
			return false
		}
		c.grants, held = append(c.grants, g), true
	}
	return held
}

// beforeSending precedes a request that a light host sends to the primary.
func (c *partialPath) beforeSending(cmd *command.Command, args [][]byte) {
	o := c.server.config.Order
	if cmd.Has(command.ReadOnly) || (cmd.Has(command.Executes) && !slices.ContainsFunc(c.tx.queued, isWrite)) {
		o.Light.CountRead(false)
	}
	c.eachKey(cmd, args, command.ReadOnly, keyspace.Key.Use) // else a key that is read behind misses would count as cold
	c.eachKey(cmd, args, command.Write, func(k keyspace.Key) { o.Light.Surrender(k.Region.Name(), k.Name) })
}

func isWrite(q command.Request) bool { return q.Command.Has(command.Write) }

// writesGranted reports whether a request of the primary's own client names a key that a light host may hold. It then takes
// the way of forwarded requests, on which it waits for the recall without holding up other writes.
func (c *partialPath) writesGranted(cmd *command.Command, args [][]byte) (granted bool) {
	o := c.server.config.Order
	if o.Grants.HasGrants() {
		c.eachKey(cmd, args, command.Write, func(k keyspace.Key) { granted = granted || o.Grants.IsGranted(k.Region.Name(), k.Name) })
	}
	return granted
}

// eachKey visits the keys of those commands of a request that have a flag.
func (c *partialPath) eachKey(cmd *command.Command, args [][]byte, flag command.Flag, visit func(keyspace.Key)) {
	if cmd.Has(command.Executes) {
		for _, q := range c.tx.queued {
			c.eachKey(q.Command, q.Args, flag, visit)
		}
	}
	if !cmd.Has(flag) {
		return
	}
	for arg := range cmd.Keys.In(args) {
		visit(c.session.Key(arg))
	}
}
