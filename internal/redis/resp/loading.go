// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/pubsub"
)

const (
	// pipelineGap is the longest pause between two requests that still count as one pipeline.
	pipelineGap = 100 * time.Millisecond
	// loadingLogInterval is the minimum time between log lines about commands refused with LOADING.
	loadingLogInterval = 10 * time.Second
	// loadingPoll is the interval of checkLoading. It determines how soon client caches are cleared
	// after a region becomes unavailable, and how soon blocked reads are served once it is loaded
	// again.
	loadingPoll = 250 * time.Millisecond
)

// pipelineRefusal makes a pipeline wait only once before it is refused, rather than once per
// command.
type pipelineRefusal struct {
	until time.Time // until this time, commands are refused without waiting
}

func (r *pipelineRefusal) inPipeline() bool { return time.Now().Before(r.until) }

// note records a refusal. pipelined is true if more requests of the same pipeline are expected.
func (r *pipelineRefusal) note(pipelined bool) {
	if pipelined {
		r.until = time.Now().Add(pipelineGap)
	}
}

// awaitRegionsOf waits until the regions that a request uses are loaded. If it returns false, the
// request has been answered or the connection is closing.
func (c *client) awaitRegionsOf(cmd *command.Command, args [][]byte, source dataSource) bool {
	switch {
	case c.access.loginNeedsPrimary(cmd, args), cmd.NeedsLibraries(args):
		source = localOrPrimary
	case !c.needsData(cmd):
		return true
	}
	// Fast path: the request uses only the selected database, which is loaded.
	databaseLoaded := !c.sender.Refuses(c.server.primary) && !c.server.host.Relays() && c.session.CheckLoaded()
	if databaseLoaded && !cmd.Has(command.OtherDatabases|command.Executes) {
		return true
	}
	loaded := c.awaitLoaded(c.regionsOf(cmd, args), source)
	if loaded {
		return true
	}
	// The request was refused. A refused EXEC discards its transaction.
	switch {
	case cmd.Has(command.Executes):
		c.tx = transaction{}
	// Make the next EXEC fail, since it would otherwise run without the protection of WATCH.
	case cmd.Has(command.Watches):
		c.tx.watched.Fail(c.session.Key(args[1]))
	}
	c.caching = pubsub.Caching{}
	return false
}

// needsData reports whether a command has to wait for regions.
func (c *client) needsData(cmd *command.Command) bool {
	switch {
	case cmd.Has(command.Executes):
		return c.tx.runnable()
	case cmd.Has(command.Probe):
		return c.pubsub.Subscriptions() == 0 // subscribers are served while regions load
	case c.tx.open:
		return false // commands are only queued in MULTI, and WATCH is an error there
	}
	return cmd.TouchesData() || c.publishesByPrimary(cmd)
}

// regionsOf returns the regions that a request uses. For EXEC these are the regions of all queued
// commands and watched keys.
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

// awaitLoaded waits until the given regions are available. If they are not available in time, it
// replies with an error, usually LOADING, and returns false.
func (c *client) awaitLoaded(regions keyspace.Regions, source dataSource) bool {
	ordered := regions.AnyOrdered()
	refused := func() bool { return ordered && c.sender.Refuses(c.server.primary) }
	if !refused() && c.server.available(regions, source) {
		return true
	}
	c.sender.Flush() // The replies to forwarded commands come first.
	if c.closing {
		return false
	}
	// If an earlier command of this pipeline was refused, refuse this one without waiting again.
	if refused() || c.refusals.inPipeline() {
		c.noteRefusal(true, ordered)
		c.fail(keyspace.ErrLoading)
		return false
	}
	err := c.waitForRegions(regions, source)
	c.waitedForDataAt = time.Now()
	if err == nil {
		return true
	}
	// If a restart interrupted the wait, the next process runs the request.
	postponed := c.postponeRequest()
	if postponed {
		return false
	}
	// A witness or light host will never load the data, so LOADING would be misleading.
	if errors.Is(err, cache.ErrWitness) || errors.Is(err, cache.ErrLight) {
		c.out.Error("ERR " + err.Error())
		return false
	}
	c.server.logLoading(err)
	c.noteRefusal(c.morePipelined(), ordered)
	switch why := err.Error(); {
	case errors.Is(err, cache.ErrModeChange):
		c.out.Error("LOADING " + why)
	// Only an operator may be able to end this wait, and the application's log is where that person looks
	// first. The reply still begins with Redis's text, which clients recognize.
	case strings.Contains(why, "lateral takeover"), strings.Contains(why, "lateral join"):
		c.out.Error(string(keyspace.ErrLoading) + " (lateral: " + strings.TrimPrefix(why, cache.ErrLoading.Error()+": ") + ")")
	default:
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

// waitForRegions blocks until the regions are loaded, or the wait fails. It gives up if the client
// disconnects, because a pop that ran afterwards would lose its item.
func (c *client) waitForRegions(regions keyspace.Regions, source dataSource) (err error) {
	c.beginWait()
	defer c.endWait()
	c.flushBeforeWait()
	defer c.session.Stopwatch.BeginWait(keyspace.WaitFailover).End()
	ctx, cancel := c.server.host.UntilStop(c.session.Context())
	defer cancel(nil)
	defer c.watchConnection(cancel)()
	if source == localOrPrimary {
		ctx = replication.WithRelay(ctx)
	}
	c.withoutLock(func() { err = regions.AwaitLoaded(ctx) })
	// A client that has run an import does not time out. It may be an importer that keeps copying
	// changes from its source, and must wait until any other import has finished.
	for c.admin.HasImported() && errors.Is(err, cache.ErrLoading) && ctx.Err() == nil {
		c.withoutLock(func() { err = regions.AwaitLoaded(ctx) })
	}
	return err
}

// runRestartable runs a script or a transaction, and returns the offset of its reply in c.out. A
// script that reaches an unloaded region is restarted once the region is loaded. A script that
// needs the primary for a database, or is preempted for being slow, is restarted on the primary.
func (c *client) runRestartable(cmd *command.Command, args [][]byte) (from int) {
	c.session.Release() // the script is compiled before it takes the command lock
	for range keyspace.MaxTries {
		from = len(c.out.B)
		c.session.Preempt = c.preemptionDelay()
		c.runTransaction(cmd, args)
		c.session.Preempt = 0
		why := c.session.Transaction().TakeCancellation()
		if why == nil || c.session.Missed() {
			return from
		}
		// The run was cancelled. Drop its reply, and provide what it was missing.
		c.out.Truncate(from)
		c.runner.Meter.Clear()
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

// prepareRestart provides what a cancelled script was missing: a loaded region, or the write
// permit. It returns true if the script can run again on this host. Otherwise the request has been
// answered, possibly by the primary.
func (c *client) prepareRestart(why error, cmd *command.Command, args [][]byte) (ready bool) {
	if missing, ok := why.(keyspace.Unloaded); ok {
		return c.awaitLoaded(c.regionsOf(cmd, args).With(missing.Region), localOnly)
	}
	c.commit.settle()
	if c.closing {
		return false
	}
	// The script was stopped on a replica, because it is slow or uses its library's variables. Send
	// it to the primary, if it needs nothing from this host.
	if why == keyspace.ErrPreempted && !c.pubsub.Tracking.On && redis.Relayable(c.session, cmd, args) {
		c.stopwatch.abandon()
		c.pubsub.AwaitOwnMessages()
		c.sender.Add(c.server.primary, cmd, args)
		c.sender.Flush()
		return false
	}
	// Run the script here if this host is the primary. Otherwise send it to the primary, together
	// with the data that it needs from this host.
	ready = why != errNeedsConfirmation && c.session.WritePermit.Take()
	if !ready {
		c.stopwatch.abandon()
		c.pubsub.AwaitOwnMessages()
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

// checkLoading runs periodically, for clients that are not sending commands. If a region has become
// unavailable, it tells tracking clients to clear their caches, because that region misses changes
// and sends no invalidations. It also retries the blocked reads that were waiting for a region to
// load.
func (s *Server) checkLoading() {
	s.pollOutage()
	for _, r := range s.space.Regions() {
		// Skip a light host's databases. Such a host already clears the clients' caches when it
		// loses its primary.
		if r.Ordered && s.host.IsLight() {
			continue
		}
		if r.Ordered && s.host.Replicator.LearnsOfChangesSoon() {
			continue
		}
		unloaded := r.BecameUnloaded()
		if unloaded {
			s.pubsub.InvalidateRegion(r)
		}
	}
	s.space.RetryPostponed()
	s.pubsub.CheckPrimary()
}

// An outage is a time in which this host has lost its primary, and cannot serve its databases.

// maxBlockedInOutage is how long a blocking command keeps waiting during an outage. It outlasts the
// slowest failover, and leaves the time to notice the outage within the 40 seconds that the guide
// promises.
const maxBlockedInOutage = 35 * time.Second

// outageWatch remembers this host's outages.
type outageWatch struct {
	// These times are nil until they are first set.
	polled     atomic.Pointer[time.Time]
	lastOutage atomic.Pointer[time.Time] // the last outage, or pause of the process

	// Only pollOutage uses these fields.
	began     time.Time // zero while the host serves
	isOverdue bool
}

// pollOutage must be called once per loadingPoll, by one goroutine.
func (s *Server) pollOutage() {
	w, now := &s.outages, time.Now()
	if s.hasLostPrimary() || s.hasResumed(now) {
		w.lastOutage.Store(&now)
	}
	w.polled.Store(&now)
	switch {
	case !s.hasLostPrimary():
		w.began, w.isOverdue = time.Time{}, false
	case w.began.IsZero():
		w.began = now
	case now.Sub(w.began) >= maxBlockedInOutage:
		s.endBlockedCommands(!w.isOverdue)
		w.isOverdue = true
	}
}

func (s *Server) hasLostPrimary() bool {
	o := s.host.Replicator
	return o != nil && o.Reads.Interrupted() && !o.Reads.Relays()
}

// hasResumed reports whether this process has just resumed after a pause.
func (s *Server) hasResumed(now time.Time) bool {
	polled := s.outages.polled.Load()
	return s.host.Replicator != nil && polled != nil && now.Sub(*polled) > 4*loadingPoll
}

// hadOutageWithin reports whether this host has had an outage or a pause in the given time.
func (s *Server) hadOutageWithin(d time.Duration) bool {
	now, last := time.Now(), s.outages.lastOutage.Load()
	return s.hasLostPrimary() || s.hasResumed(now) || (last != nil && now.Sub(*last) < d)
}

// endBlockedCommands fails the commands, such as BLPOP, that are blocked on a database. With
// closesWaits, it also disconnects the clients in WAIT, because the outcome of their writes is unknown.
func (s *Server) endBlockedCommands(closesWaits bool) {
	if s.waiting.Load() == 0 {
		return
	}
	for _, c := range s.allClients() {
		switch unblock := c.unblock.Load(); {
		case unblock == nil || !c.blocksOnDatabase.Load():
		case c.access.blockedBy.Load() != nil:
			(*unblock)(keyspace.ErrLoading)
		case closesWaits:
			c.logInDoubt(keyspace.ErrLoading)
			closeAtOnce(c.conn)
		}
	}
}
