// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"fmt"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// dispatch handles one request: it checks the request, routes it, and records it for MONITOR and
// the statistics. The reply is written to c.out, unless the request is left pending in c.sender for
// another host.
func (c *client) dispatch(args [][]byte) {
	cmd := c.batch.command(0)
	c.counters.CountRequest(cmd)
	row := cmd.RowFor(args)
	c.openVacantFor(row)
	refusal := c.checkRequest(row, args)
	if refusal == nil && (c.in.Large() || c.tx.isLarge()) {
		refusal = c.checkLarge(row, args)
	}
	// MONITOR shows a command when it runs, not when it is queued in a transaction.
	runs := refusal == nil && (!c.tx.open || cmd.Has(command.NoQueue))
	if runs && !cmd.Has(command.Executes) {
		c.server.monitors.show(c, cmd, args)
	}
	if runs && cmd.Has(command.Script|command.Slow) {
		c.published.running.Store(cmd)
	}
	before := len(c.batch.pending)
	if runs && cmd.Has(command.Executes) && c.tx.editsSettings() {
		// EXEC cannot wait for the settings lock while it runs, so it takes the lock first.
		c.execLocked(row, args)
	} else {
		c.route(row, args, refusal)
	}
	if runs && cmd.Has(command.Executes) { // MONITOR shows EXEC after the commands of its transaction.
		c.server.monitors.show(c, cmd, args)
	}
	if runs {
		// runSeries may have consumed further requests of the batch. Count them too.
		series := before - len(c.batch.pending)
		c.waits.ran(c, cmd, c.batch.pending[0], 1+series)
	}
	c.stopwatch.afterRequest()
}

// route refuses, queues, forwards or executes a request. refusal is the result of the request's
// checks; if it is not nil, it becomes the reply.
func (c *client) route(cmd *command.Command, args [][]byte, refusal error) {
	if c.sender != nil {
		taken := refusal == nil && (c.runOrForward(cmd, args) || c.tryQueueBehindPending(cmd, args))
		if taken {
			return
		}
		// The request is answered locally. Replies must keep the order of their requests, so first
		// wait for the replies to forwarded commands.
		waits := c.sender.Pending()
		c.sender.Flush()
		if c.closing {
			return
		}
		// This host's lease may have expired during that wait. Route the request again, so that a
		// read goes to the primary instead of waiting for a new lease.
		taken = waits && refusal == nil && c.runOrForward(cmd, args)
		if taken {
			return
		}
	}
	switch {
	case refusal != nil:
		c.refuse(cmd, args, refusal)
	case c.tx.open && !cmd.Has(command.NoQueue):
		c.queue(cmd, args)
	default:
		c.execute(cmd, args)
	}
}

// lookup returns the command of a request, or nil if it is unknown. Pipelines mostly repeat one
// command, so the previous command is tried before the table.
func (c *client) lookup(args [][]byte) *command.Command {
	if len(args) == 0 {
		return nil
	}
	if len(c.renames) > 0 {
		return c.renames.Resolve(c.server.table, args)
	}
	if last := c.counters.Command; last != nil && wire.IsWord(args[0], last.Name) {
		return last
	}
	return c.server.table.Lookup(args[0])
}

// openVacantFor opens the selected database before a request that cannot run without it. SELECT
// does not open a database that has never been written; see keyspace.Session.SelectVacant. cmd is
// nil for an unknown command.
func (c *client) openVacantFor(cmd *command.Command) {
	ks := c.session
	// In a transaction or script, the commands after a SELECT run without passing through here.
	ks.SelectsVacant = cmd != nil && cmd.Has(command.Selects) && !c.tx.open
	if !ks.InVacant() || cmd == nil {
		return
	}
	needed := cmd.TouchesData() || cmd.Has(command.Queues|command.Script|command.MayReplicate)
	// Client-side caching registers each read with the key's region.
	if cmd.Has(command.Probe) || (cmd.OnlyLooksUp() && !c.pubsub.Tracking.On) {
		needed = !ks.MayReadVacant()
	}
	if needed {
		ks.OpenSelected()
	}
}

// checkRequest returns the error with which a request must be refused, or nil. The checks are in
// the same order as in Redis.
func (c *client) checkRequest(cmd *command.Command, args [][]byte) error {
	switch {
	case cmd == nil:
		return command.Unknown(args)
	case !c.authenticated && !cmd.Has(command.NoAuth):
		return c.access.unauthenticatedError()
	case !cmd.AcceptsArgCount(len(args)):
		return command.ErrArity
	}
	if err := c.access.checkACL(cmd, args); err != nil {
		return err
	}
	switch {
	case cmd.Reserved != nil && !c.trusted && cmd.Reserved(args) != "":
		return wire.Error("ERR only " + cmd.Reserved(args) + " may send this command, on the host of the service")
	case c.trusted && cmd.Has(command.Write|command.Script) && c.admin.CheckInCharge() != nil:
		return c.admin.CheckInCharge()
	case c.session.SelectErr() != nil && cmd.TouchesData():
		return c.session.SelectErr()
	case c.tx.open && cmd.Has(command.NoMulti):
		return wire.Error("ERR Command not allowed inside a transaction")
		// A RESP2 client with subscriptions takes every reply for a message, and so may send only a few commands.
	case c.pubsub.Subscriptions() > 0 && !c.out.RESP3 && !cmd.Has(command.Subscriber):
		return notForSubscribers(cmd, args)
	case c.server.space.Busy() && cmd.Has(command.ReadOnly|command.Write|command.Probe|command.Executes):
		return keyspace.ErrScriptBusy
	case cmd.NeedsLibraries(args):
		return checkLibraryRequest(c, cmd, args)
	case cmd.Has(command.Executes) && c.tx.runnable():
		return command.CheckMemoryOfAll(c.session, c.tx.queued)
	}
	return cmd.CheckMemory(c.session)
}

// checkLibraryRequest applies the checks of a read or write to a request that needs the libraries.
func checkLibraryRequest(c *client, cmd *command.Command, args [][]byte) error {
	s := c.server
	switch {
	case s.space.Busy():
		return keyspace.ErrScriptBusy
	case cmd.ChangesLibraries(args) && s.host.Replicator != nil && s.host.Replicator.LacksReplicas():
		return keyspace.ErrNoReplicas
	case !cmd.AddsLibraries(args):
		return nil
	}
	// A full cache is no reason to refuse a library, because libraries have their own limit.
	return s.host.CheckLibraryHosts()
}

func notForSubscribers(cmd *command.Command, args [][]byte) error {
	name := cmd.Name
	if cmd.Has(command.Container) && len(args) > 1 {
		name = fmt.Sprintf("%s|%.64s", name, args[1])
	}
	return wire.Error("ERR Can't execute '" + strings.ToLower(name) +
		"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
}

// refuse answers a request with an error instead of executing it. Inside MULTI, it also makes the
// later EXEC fail.
func (c *client) refuse(cmd *command.Command, args [][]byte, why error) {
	c.sender.Flush()
	c.counters.CountRejection()
	// A malformed request may come from another protocol, such as HTTP.
	malformed := cmd == nil || !cmd.AcceptsArgCount(len(args))
	if malformed && isWrongProtocol(args, c.in.SawInline) {
		c.closeWrongProtocol()
		return
	}
	// If EXEC itself is refused for one of these reasons, discard the transaction and reply with
	// EXECABORT.
	_, overLimit := why.(wire.LimitError)
	aborts := overLimit || why == command.ErrArity || why == keyspace.ErrScriptBusy || why == keyspace.ErrNoReplicas ||
		errors.Is(why, cache.ErrFull) || errors.Is(why, cache.ErrDiskFault)
	if aborts && cmd.Has(command.Executes) {
		c.tx = transaction{}
		c.out.Error(string(command.Aborted(cmd.WithCommandName(why))))
		return
	}
	if c.tx.open {
		c.tx.failed = true
	}
	if cmd != nil {
		why = cmd.WithCommandName(why)
	}
	c.fail(why)
}

// execute runs a request on this host, after waiting for any pause to end and for its regions to
// load.
func (c *client) execute(cmd *command.Command, args [][]byte) {
	admitted := c.admit(cmd, args)
	if admitted {
		c.executeAdmitted(cmd, args)
	}
}

// executeAdmitted runs a request that admit has let through. If the command needs a key that is not
// in memory, the request is routed again.
func (c *client) executeAdmitted(cmd *command.Command, args [][]byte) {
	// Wait for the messages that this client published through the primary, so that a later PUBLISH
	// or SUBSCRIBE cannot overtake them.
	if !c.session.WritePermit.Held() {
		c.pubsub.AwaitForwarded()
	}
	// Allow the session to abort the command if a key is not in memory, because it is retried
	// below.
	c.session.RetriesMisses = true
	c.runLocally(cmd, args)
	c.session.RetriesMisses = false
	if c.session.Missed() {
		c.partial.retryAfterMiss(cmd, args)
	}
}

// runLocally runs a command on this host and writes its reply to c.out. If the command needs a key
// that is not in memory, it writes no reply and c.session.Missed reports true; the caller must then
// retry.
func (c *client) runLocally(cmd *command.Command, args [][]byte) {
	// Fetch keys from tiers and peers first, because nothing should wait under the command lock.
	if err := c.fetchMissingKeys(cmd, args); err != nil {
		keyspace.TakeMiss(c.session)
		c.fail(err)
		return
	}
	if c.session.Missed() {
		return
	}
	// A slow command leaves the event loop, so that it does not delay the loop's other clients.
	if cmd.IsSlow(args) {
		c.session.MayWait()
	}
	// Register the keys for client-side caching before reading them, so that no invalidation is
	// missed.
	c.pubsub.TrackReads(cmd, args)
	// Run the command, and record which log entries it wrote. If the commit fails, whether those
	// entries survived shows whether the reply is still valid.
	var held heldRequest
	pending := c.batch.pending
	c.commit.begin(&held, cmd)
	c.stopwatch.begin()
	from := c.runUnderCommandLock(cmd, args)
	c.session.RetriesMisses = false
	c.commit.end(&held)
	if c.session.InVacant() && cmd.TouchesData() {
		c.session.RecheckVacant()
	}
	// The command found a key missing while it ran. Drop its partial reply.
	if c.session.Missed() {
		c.out.Truncate(from)
		c.session.Finish() // cannot fail, since the command wrote nothing
		c.stopwatch.abandon()
		return
	}
	if !cmd.Has(command.NoQueue) {
		c.caching.AfterCommand()
	}
	// Serve the clients that are blocked on keys that this command may have written.
	if cmd.Has(command.Write | command.Atomic | command.NoQueue) {
		c.session.ServeWaiters()
	}
	c.session.Stopwatch.LeaveCommand()
	// If the command has to block, like BLPOP on an empty list, send the earlier replies and wait
	// for an item.
	waiter := c.session.TakeWaiter()
	if waiter != nil {
		if waiter.Timeout > 0 {
			held.deadline = keyspace.Monotonic() + waiter.Timeout
		}
		c.flushBeforeItem(waiter)
		from = len(c.out.B)
		c.awaitItem(waiter, cmd, args)
		c.pubsub.InvalidateBlockedRead(cmd, args)
		held.span = waiter.Span
	}
	// A read that may have seen uncommitted writes must wait for their commit. Skip this check for
	// a pop that blocked while this host was the primary. Its reply came from a primary, and not
	// from this host's data as a replica, which may be in a full sync by now.
	ofPrimary := waiter != nil && waiter.Term != nil
	if !ofPrimary && c.session.WritePermit.ReadsMayWait() {
		redis.NoteReads(c.session, cmd, args)
	}
	// Wait for the acknowledgements that the regions require. If only backing tiers must
	// acknowledge, the wait is deferred so that a pipeline shares one round trip, unless a tier is
	// backlogged.
	crowded := keyspace.DeferAcks(c.session)
	if crowded {
		c.commit.awaitTier()
	}
	if err := c.session.Finish(); err != nil {
		c.out.Truncate(from)
		c.fail(err)
	}
	// If the reply depends on uncommitted writes, keep the request, so that it can run again if the
	// commit fails.
	series := pending[min(1, len(pending)):][:len(pending)-len(c.batch.pending)]
	if c.session.WritePermit.Uncommitted() {
		c.commit.hold(&held, from, args, series)
	}
	if len(series) > 0 {
		args = series[len(series)-1]
	}
	c.stopwatch.end(cmd, args, 1+len(series), from)
}

// admit waits until a request may run on this host. If it returns false, the request has been
// answered or the connection is closing.
func (c *client) admit(cmd *command.Command, args [][]byte) bool {
	return c.admitFor(cmd, args, localOnly)
}

// admitFor waits until no CLIENT PAUSE blocks a request, and its regions are available. source says
// whether relaying to the primary counts as available. If it returns false, the request has been
// answered or the connection is closing.
func (c *client) admitFor(cmd *command.Command, args [][]byte, source dataSource) bool {
	if c.server.paused.Load() != nil {
		c.awaitUnpaused(c.runner.EffectiveCommand(cmd, args))
		if c.closing {
			return false
		}
	}
	if c.session.KnownLoaded() && !cmd.Has(command.OtherDatabases|command.Executes) {
		return true
	}
	return c.awaitRegionsOf(cmd, args, source) && c.access.recheckACL(cmd, args)
}

// fetchMissingKeys loads the keys of a request from tiers and peers, if they are not in memory.
func (c *client) fetchMissingKeys(cmd *command.Command, args [][]byte) error {
	if !c.session.MayFetch() || !cmd.ReadsKeys(args) {
		return nil
	}
	for key := range cmd.Keys.In(args) {
		if err := c.session.Fetch(key); err != nil {
			return err
		}
	}
	return nil
}

// runUnderCommandLock runs a command with the command lock in the mode that the command needs:
// exclusive, shared or not at all. It returns the offset of the reply in c.out.
func (c *client) runUnderCommandLock(cmd *command.Command, args [][]byte) (from int) {
	from = len(c.out.B)
	switch cmd.Isolation(args, c.session.WritePermit.Held()) {
	case command.OwnTransaction:
		return c.runRestartable(cmd, args)
	case command.Exclusive:
		c.runExclusively(cmd, args)
	case command.PerKey, command.OneInstant:
		// An ordinary data command shares the lock. A fast read may avoid waiting for it.
		answered := cmd.Has(command.ReadOnly) && !c.session.Sharing() && readBypassingCommandLock(c, cmd, args)
		if answered {
			return from
		}
		if err := c.shareCommandLock(cmd); err != nil {
			c.fail(err)
			return from
		}
		done := cmd.Has(command.Series) && c.runSeries(cmd, args)
		switch {
		case done:
		case cmd.Has(command.ReadOnly):
			return c.runRead(cmd, args)
		default:
			c.runner.Run(cmd, &c.out, args)
		}
	default:
		// The command touches no data, so give up a shared lock left from earlier in the pipeline.
		c.session.Release()
		c.session.ReadClock()
		c.runner.Run(cmd, &c.out, args)
	}
	return from
}

func (c *client) runExclusively(cmd *command.Command, args [][]byte) {
	if err := c.session.LockUnlessBusy(); err != nil {
		c.fail(err)
		return
	}
	defer c.session.Unlock()
	c.runner.Run(cmd, &c.out, args)
}

// shareCommandLock takes the command lock in shared mode. A client keeps the lock through a
// pipeline, and normally reads the clock only when it takes the lock. It reads the clock again for
// a write that follows a different command, because that command may have been slow.
func (c *client) shareCommandLock(cmd *command.Command) error {
	if c.session.Sharing() && cmd != c.batch.last && cmd.Has(command.Write) {
		c.session.ReadClock()
	}
	c.batch.last = cmd
	return c.session.ShareUnlessBusy()
}

// runSeries executes the current request together with the following requests that repeat the same
// command on the same key, such as a run of RPUSH. It returns false if it has executed nothing.
func (c *client) runSeries(cmd *command.Command, args [][]byte) bool {
	// CLIENT REPLY and client-side caching must handle each request separately.
	if c.replyMode != replyOn || c.pubsub.Tracking.On {
		return false
	}
	// MONITOR and a low slow-log threshold also need to see each request separately.
	if c.server.monitors.active.Load() || c.runner.Meter.Precise() {
		return false
	}
	requests := c.batch.pending
	n := 1
	for n < len(requests) && c.batch.command(n) == cmd && cmd.JoinsSeries(requests[n], args[1]) {
		n++
	}
	if n == 1 {
		return false
	}
	var member func(i int) []byte
	if cmd.Member != nil {
		member = func(i int) []byte { return cmd.Member(requests[i]) }
	}
	done := c.session.RunSeries(args[1], n, member, func(i int) (more bool) {
		from := len(c.out.B)
		c.runner.Run(cmd, &c.out, requests[i])
		if i > 0 { // stopwatch.end looks at the first reply
			c.stopwatch.lap.Add(cmd, 0, command.IsError(c.out.B, from))
		}
		// A large request ends the series, so that it is the last run of its command.Lap.
		return len(c.out.B) < wire.FlushSize && !command.IsLarge(requests[i], 0)
	})
	if done == 0 {
		return false
	}
	// Make the last executed request the current one, so that runBatch continues after it.
	c.batch.pending = requests[done-1:]
	c.counters.Repeated += int64(done - 1)
	return true
}
