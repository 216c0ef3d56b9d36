// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

const (
	// pipelineGap is the longest pause between two parts of one pipeline.
	pipelineGap = 100 * time.Millisecond
	// loadingLogInterval is the least time between two log lines about refused commands.
	loadingLogInterval = 10 * time.Second
	// loadingPoll is how soon client caches are cleared when a region is no longer loaded, and how
	// soon blocked reads are served when it is loaded again.
	loadingPoll = 250 * time.Millisecond
)

// pipelineRefusal lets a pipeline wait once before it is refused, and not once for each command.
type pipelineRefusal struct {
	until time.Time // up to which commands are refused without a wait
}

func (r *pipelineRefusal) inPipeline() bool { return time.Now().Before(r.until) }

// note records a refusal. pipelined says that more requests are expected to follow it.
func (r *pipelineRefusal) note(pipelined bool) {
	if pipelined {
		r.until = time.Now().Add(pipelineGap)
	}
}

// loadingReason returns the reason of the first open region that is not loaded, or nil. A change of
// mode does not count: it can last, and clients that see loading:1 in INFO send no command at all.
func (s *Server) loadingReason() error {
	for _, r := range s.space.Regions() {
		if r.Ordered && s.relays() {
			continue
		}
		if err := r.WhyUnloaded(); err != nil && !errors.Is(err, cache.ErrModeChange) && !errors.Is(err, cache.ErrWitness) {
			return err
		}
	}
	return nil
}

// awaitRegionsOf waits until the regions of a request are loaded. After false it has been answered.
func (c *client) awaitRegionsOf(cmd *command.Command, args [][]byte, n dataSource) bool {
	switch {
	case c.access.loginNeedsPrimary(cmd, args):
		n = localOrPrimary
	case !c.needsData(cmd):
		return true
	}
	databaseLoaded := !c.sender.Refuses(c.server.primary) && !c.server.relays() && c.session.CheckLoaded()
	if databaseLoaded && !cmd.Has(command.OtherDatabases|command.Executes) {
		return true
	}
	loaded := c.awaitLoaded(c.regionsOf(cmd, args), n)
	if loaded {
		return true
	}
	switch {
	case cmd.Has(command.Executes):
		c.tx = transaction{}
	case cmd.Has(command.Watches): // the transaction that follows must not run unguarded
		c.tx.watched.Fail(c.session.Key(args[1]))
	}
	c.track.forgetCaching()
	return false
}

func (s *Server) isWitness() bool {
	return s.config.Replicator != nil && s.config.Replicator.IsWitness()
}

// checkRole fails on a host that the others exclude from messages and backups.
func (s *Server) checkRole() error {
	if o := s.config.Replicator; o != nil && o.Role() < role.Full {
		return wire.Error("ERR this host is " + o.Role().String() + "; connect to another host of the cluster")
	}
	return nil
}

// needsData reports whether a command has to wait for regions.
func (c *client) needsData(cmd *command.Command) bool {
	switch {
	case cmd.Has(command.Executes):
		return c.tx.runnable()
	case cmd.Has(command.Probe):
		return c.subscriptions.count == 0 && !c.server.isWitness() // subscribers are served while regions load
	case c.tx.open:
		return false // WATCH within MULTI is an error
	}
	return cmd.TouchesData() || c.publishesByPrimary(cmd)
}

func (c *client) regionsOf(cmd *command.Command, args [][]byte) (used keyspace.Regions) {
	if c.publishesByPrimary(cmd) {
		used = used.With(c.session.Database().Base)
	}
	if isPublish(cmd) {
		return used
	}
	if !cmd.Has(command.Executes) {
		return cmd.Regions(nil, c.session, args)
	}
	for key := range c.tx.watched.All() {
		used = used.With(key.Region)
	}
	command.Preview(c.session, c.tx.queued, func(q command.Request) error {
		if q.Command.TouchesData() {
			used = q.Command.Regions(used, c.session, q.Args)
		}
		return nil
	})
	return used
}

// awaitLoaded waits until some regions are loaded. If they are not in time, it answers LOADING and
// returns false.
func (c *client) awaitLoaded(regions keyspace.Regions, n dataSource) bool {
	ordered := regions.AnyOrdered()
	refused := func() bool { return ordered && c.sender.Refuses(c.server.primary) }
	if !refused() && c.server.available(regions, n) {
		return true
	}
	c.sender.Flush() // their replies come first
	if c.closing {
		return false
	}
	if refused() || c.refusals.inPipeline() {
		c.noteRefusal(true, ordered)
		c.fail(keyspace.ErrLoading)
		return false
	}
	err := c.waitForRegions(regions, n)
	if err == nil {
		return true
	}
	postponed := c.postponeRequest()
	if postponed {
		return false
	}
	if errors.Is(err, cache.ErrWitness) || errors.Is(err, cache.ErrLight) {
		c.out.Error("ERR " + err.Error())
		return false
	}
	c.server.logLoading(err)
	c.noteRefusal(c.morePipelined(), ordered)
	if errors.Is(err, cache.ErrModeChange) {
		c.out.Error("LOADING " + err.Error())
	} else {
		c.fail(keyspace.ErrLoading)
	}
	return false
}

func (c *client) noteRefusal(pipelined, ordered bool) {
	c.refusals.note(pipelined)
	if ordered {
		c.sender.RefuseRest(c.server.primary)
	}
}

// waitForRegions gives up when the client hangs up: a pop that ran afterwards would lose its item.
func (c *client) waitForRegions(regions keyspace.Regions, n dataSource) (err error) {
	c.beginWait()
	defer c.endWait()
	c.flushBeforeWait()
	ctx, cancel := c.server.untilStop(c.session.Context())
	defer cancel(nil)
	defer c.watchConnection(cancel)()
	if n == localOrPrimary {
		ctx = replication.WithRelay(ctx)
	}
	c.withoutLock(func() { err = regions.AwaitLoaded(ctx) })
	for c.upload.job != nil && errors.Is(err, cache.ErrLoading) && ctx.Err() == nil { // an import that follows its source outwaits another
		c.withoutLock(func() { err = regions.AwaitLoaded(ctx) })
	}
	return err
}

// runRestartable carries out a script or a transaction, and returns where its reply begins. A script
// that has met a region that is not loaded starts again when that is, and one that has met an
// ordered region, or is slow, on the primary.
func (c *client) runRestartable(cmd *command.Command, args [][]byte) (from int) {
	c.session.Release() // the script is compiled before it takes the gate
	for range keyspace.MaxTries {
		from = len(c.out.B)
		c.session.Preempt = c.preemptionDelay()
		c.runner.Run(cmd, &c.out, args)
		c.session.Preempt = 0
		why := c.session.Transaction().TakeCancellation()
		if why == nil || c.session.Missed() {
			return from
		}
		c.out.Truncate(from)
		ready := c.prepareRestart(why, cmd, args)
		if !ready {
			c.endTransaction()
			return len(c.out.B)
		}
	}
	c.endTransaction()
	c.fail(keyspace.ErrLoading)
	return len(c.out.B)
}

// prepareRestart provides what a cancelled script has lacked: a region, or the primary. After false the request
// has been answered.
func (c *client) prepareRestart(why error, cmd *command.Command, args [][]byte) (ready bool) {
	if missing, ok := why.(keyspace.Unloaded); ok {
		return c.awaitLoaded(c.regionsOf(cmd, args).With(missing.Region), localOnly)
	}
	if why == keyspace.ErrPreempted && !c.track.on && redis.Relayable(c.session, cmd, args) {
		awaitOwnMessages(c)
		c.sender.Add(c.server.primary, cmd, args)
		c.sender.Flush()
		return false
	}
	ready = c.session.WritePermit.Take()
	if !ready {
		awaitOwnMessages(c)
		c.bound.send(cmd, args)
	}
	return ready
}

func (s *Server) logLoading(why error) {
	allowed := s.loadingLog.allow(loadingLogInterval)
	if allowed {
		s.log.Warn("RESP commands are refused with LOADING", "because", why)
	}
}

// checkLoading serves clients that send no command. A region that is not loaded misses changes, so
// what clients have cached of it gets no invalidations and has to go.
func (s *Server) checkLoading() {
	for _, r := range s.space.Regions() {
		if r.Ordered && s.isLight() { // a light host clears the caches when it loses its primary
			continue
		}
		unloaded := r.BecameUnloaded()
		if unloaded {
			s.tracking.invalidateRegion(r)
		}
	}
	s.space.RetryPostponed()
	s.reconcileNotifier()
}
