// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"slices"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A partialPath serves a client of a host whose memory lacks keys: a light host, or a follower with tiers. Such a host
// answers a read if it holds all its keys. Otherwise all of the read goes to the primary, so that it sees one instant.
type partialPath struct {
	client    *client
	grants    []*replication.Grant // of the current read
	announced uint64               // announcements.count when the current bound request was sent
	missed    bool                 // the current request has found that it needs the primary
}

func (s *Server) isLight() bool { return s.config.Replicator != nil && s.config.Replicator.IsLight() }

// lacksKeys reports whether a follower with tiers relays a request that writes nothing. One that it does not relay may
// still miss a key, and then comes here again.
func (c *partialPath) lacksKeys(cmd *command.Command, args [][]byte) bool {
	if c.missed {
		return true
	}
	if !c.client.session.MayFetch() || !c.client.needsData(cmd) {
		return false
	}
	_, blocks := c.client.sender.WaitOf(cmd, args)
	if blocks || cmd.Has(command.Executes) { // it could not start again
		return slices.ContainsFunc(c.client.regionsOf(cmd, args), (*keyspace.Region).NeedsPrimary)
	}
	for arg := range cmd.Keys.In(args) {
		if k := c.client.session.Key(arg); k.Evicted() && k.Region.NeedsPrimary() {
			return true
		}
	}
	return false
}

// placeOfRelayed returns how such a request goes to the primary. This copy cannot report every change of a key that it
// lacks, so a client that may cache the reply needs the versions that a bound request brings.
func (c *partialPath) placeOfRelayed(cmd *command.Command, args [][]byte) redis.Place {
	bound := c.client.track.on && (cmd.Keys.Any() || cmd.Has(command.Executes))
	if _, blocks := c.client.sender.WaitOf(cmd, args); blocks { // its reply is never cached
		bound = false
	}
	if bound || !c.client.relay.isSelfContained(cmd, args) {
		return redis.Bound
	}
	return redis.OnPrimary
}

// retryAfterMiss provides what a request has missed, and routes it again.
func (c *partialPath) retryAfterMiss(cmd *command.Command, args [][]byte) {
	c.missed = keyspace.TakeMiss(c.client.session) == keyspace.MissedRelay
	keyspace.FetchWanted(c.client.session)
	c.client.route(cmd, args, nil)
	c.missed = false
}

// readCached answers a read on a light host. After false it has written nothing.
func (c *partialPath) readCached(cmd *command.Command, args [][]byte) (answered bool) {
	o := c.client.server.config.Replicator
	defer c.forgetGrants()
	inTurn := !c.client.sender.Pending() && !c.client.sender.Refuses(c.client.server.primary) && !c.client.peers.forwarded && c.client.server.paused.Load() == nil
	if !inTurn || !c.findGrants(cmd, args) {
		return false
	}
	caches := c.client.relay.cachesRelayed()
	from, tx := len(c.client.out.B), c.client.tx
	hits, misses := c.client.session.Hits, c.client.session.Misses
	if cmd.Has(command.Executes) || cmd.IsSlow(args) {
		c.client.session.Release()
	}
	if cmd.IsSlow(args) {
		c.client.session.MayWait()
	}
	if !cmd.Has(command.Executes) {
		c.client.session.Share()
	}
	c.client.trackReads(cmd, args)
	c.client.runner.Run(cmd, &c.client.out, args)
	c.client.session.Finish() // it has written nothing that could fail
	if !o.Light.Granted(c.grants) {
		c.client.out.Truncate(from)
		c.client.tx, c.client.session.Hits, c.client.session.Misses = tx, hits, misses
		return false
	}
	o.Light.CountRead(true)
	c.client.counters.noteReply(&c.client.server.counts, c.client.counters.command, c.client.out.B, from)
	if !cmd.Has(command.Executes) {
		c.client.track.afterCommand()
	}
	if caches {
		c.client.relay.invalidate(cmd, args)
	}
	return true
}

func (c *partialPath) forgetGrants() {
	clear(c.grants)
	c.grants = c.grants[:0]
}

// findGrants collects the grants of a command, or of a transaction that only reads.
func (c *partialPath) findGrants(cmd *command.Command, args [][]byte) (held bool) {
	if !cmd.Has(command.Executes) {
		return !c.client.tx.open && c.findCommandGrants(cmd, args)
	}
	if !c.client.tx.runnable() || len(c.client.tx.queued) == 0 || c.client.tx.watched.Size() > 0 || c.client.tx.isLarge() {
		return false
	}
	return !slices.ContainsFunc(c.client.tx.queued, func(q command.Request) bool { return !c.findCommandGrants(q.Command, q.Args) })
}

func (c *partialPath) findCommandGrants(cmd *command.Command, args [][]byte) (held bool) {
	if !redis.ReadsHeld(cmd, args) {
		return false
	}
	for arg := range cmd.Keys.In(args) {
		k := c.client.session.Key(arg)
		g := c.client.server.config.Replicator.Light.FindGrant(k.Region.Name(), k.Name)
		if g == nil {
			return false
		}
		c.grants, held = append(c.grants, g), true
	}
	return held
}

// beforeSending precedes a request that a light host sends to the primary.
func (c *partialPath) beforeSending(cmd *command.Command, args [][]byte) {
	o := c.client.server.config.Replicator
	if cmd.Has(command.ReadOnly) || (cmd.Has(command.Executes) && !slices.ContainsFunc(c.client.tx.queued, isWrite)) {
		o.Light.CountRead(false)
	}
	c.eachKey(cmd, args, command.ReadOnly, keyspace.Key.Use) // else a key that is read behind misses would count as cold
	c.eachKey(cmd, args, command.Write, func(k keyspace.Key) { o.Light.Surrender(k.Region.Name(), k.Name) })
}

func isWrite(q command.Request) bool { return q.Command.Has(command.Write) }

// writesGranted reports whether a request of the primary's own client names a key that a light host may hold. It then takes
// the way of forwarded requests, on which it waits for the recall without holding up other writes.
func (c *partialPath) writesGranted(cmd *command.Command, args [][]byte) (granted bool) {
	o := c.client.server.config.Replicator
	if o.Grants.HasGrants() {
		c.eachKey(cmd, args, command.Write, func(k keyspace.Key) { granted = granted || o.Grants.IsGranted(k.Region.Name(), k.Name) })
	}
	return granted
}

// eachKey visits the keys of those commands of a request that have a flag.
func (c *partialPath) eachKey(cmd *command.Command, args [][]byte, flag command.Flag, visit func(keyspace.Key)) {
	if cmd.Has(command.Executes) {
		for _, q := range c.client.tx.queued {
			c.eachKey(q.Command, q.Args, flag, visit)
		}
	}
	if !cmd.Has(flag) {
		return
	}
	for arg := range cmd.Keys.In(args) {
		visit(c.client.session.Key(arg))
	}
}
