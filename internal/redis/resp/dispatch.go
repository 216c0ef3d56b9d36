// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"fmt"
	"strings"

	"lateral/cache"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// dispatch answers one request, or leaves it pending in the sender.
func (c *client) dispatch(args [][]byte) {
	cmd := c.batch.command(0)
	c.counters.request(&c.server.counts, cmd)
	row := cmd
	if cmd != nil && cmd.Keyless != nil && len(args) == 2 {
		row = cmd.Keyless
	}
	refusal := c.checkRequest(row, args)
	if refusal == nil && (c.in.Large() || c.tx.isLarge()) {
		refusal = c.checkLarge(row, args)
	}
	runs := refusal == nil && (!c.tx.open || cmd.Has(command.NoQueue))
	if runs && !cmd.Has(command.Executes) {
		c.server.monitors.show(c, cmd, args)
	}
	if refusal == nil && cmd.Has(command.Flushes) {
		c.server.log.Info("a client flushes", "command", cmd.Name, "client", c.String())
	}
	before := len(c.batch.pending)
	if runs && cmd.Has(command.Executes) && c.tx.editsSettings() {
		c.execLocked(row, args)
	} else {
		c.route(row, args, refusal)
	}
	if runs && cmd.Has(command.Executes) { // it follows its commands
		c.server.monitors.show(c, cmd, args)
	}
	if runs {
		series := before - len(c.batch.pending)
		c.stopwatch.ran(cmd, c.batch.pending[0], 1+series, c.batch.command(1))
		c.waits.ran(c, cmd, c.batch.pending[0], 1+series)
	}
}

// route forwards, refuses, queues or executes a request.
func (c *client) route(cmd *command.Command, args [][]byte, refusal error) {
	if c.sender != nil {
		taken := refusal == nil && (c.runOrForward(cmd, args) || c.tryQueueBehindPending(cmd, args))
		if taken {
			return
		}
		waits := c.sender.Pending()
		c.sender.Flush() // replies keep the order of their requests
		c.stopwatch.answered()
		if c.closing {
			return
		}
		// The lease may have ended during that wait. A read then goes to the primary, rather than wait for a new one.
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

// lookup finds the command of a request. A pipeline mostly repeats one, which spares the table.
func (c *client) lookup(args [][]byte) *command.Command {
	if len(args) == 0 {
		return nil
	}
	if len(c.renames) > 0 {
		return c.renames.Resolve(c.server.table, args)
	}
	if last := c.counters.command; last != nil && wire.IsWord(args[0], last.Name) {
		return last
	}
	return c.server.table.Lookup(args[0])
}

// checkRequest returns why a request is refused, or nil. The order of the cases is that of Redis.
func (c *client) checkRequest(cmd *command.Command, args [][]byte) error {
	switch {
	case cmd == nil:
		return command.Unknown(args)
	case !c.authenticated && !cmd.Has(command.NoAuth):
		return c.access.unauthenticatedError()
	case !cmd.Takes(len(args)):
		return command.ErrArity
	}
	if err := c.access.checkACL(cmd, args); err != nil {
		return err
	}
	switch {
	case cmd.Reserved != nil && !c.trusted && cmd.Reserved(args) != "":
		return wire.Error("ERR only " + cmd.Reserved(args) + " sends this, on the host of the service")
	case c.session.SelectErr() != nil && cmd.TouchesData():
		return c.session.SelectErr()
	case c.tx.open && cmd.Has(command.NoMulti):
		return wire.Error("ERR Command not allowed inside a transaction")
	case c.inSubscriberMode() && !cmd.Has(command.Subscriber):
		return notForSubscribers(cmd, args)
	case c.server.space.Busy() && cmd.Has(command.ReadOnly|command.Write|command.Probe|command.Executes):
		return keyspace.ErrScriptBusy
	case cmd.Has(command.DenyOOM), cmd.Has(command.Executes) && c.tx.needsMemory():
		return c.session.CheckMemory()
	}
	return nil
}

func notForSubscribers(cmd *command.Command, args [][]byte) error {
	name := cmd.Name
	if cmd.Has(command.Container) && len(args) > 1 {
		name = fmt.Sprintf("%s|%.64s", name, args[1])
	}
	return wire.Error("ERR Can't execute '" + strings.ToLower(name) +
		"': only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed in this context")
}

// refuse answers a request that is not carried out. In a transaction it makes EXEC fail.
func (c *client) refuse(cmd *command.Command, args [][]byte, why error) {
	c.sender.Flush()
	c.counters.stats.rejected.Add(1)
	malformed := cmd == nil || !cmd.Takes(len(args))
	if malformed && isWrongProtocol(args) {
		c.closeWrongProtocol()
		return
	}
	_, overLimit := why.(wire.LimitError)
	aborts := overLimit || why == command.ErrArity || why == keyspace.ErrScriptBusy || why == keyspace.ErrNoReplicas || errors.Is(why, cache.ErrMemory)
	if aborts && cmd.Has(command.Executes) {
		c.tx = transaction{}
		c.out.Error(string(command.Aborted(cmd.Named(why))))
		return
	}
	if c.tx.open {
		c.tx.failed = true
	}
	if cmd != nil {
		why = cmd.Named(why)
	}
	c.fail(why)
}

// execute carries out a request on this node.
func (c *client) execute(cmd *command.Command, args [][]byte) {
	admitted := c.admit(cmd, args)
	if admitted {
		c.executeAdmitted(cmd, args)
	}
}

// executeAdmitted is execute for a request that has been admitted.
func (c *client) executeAdmitted(cmd *command.Command, args [][]byte) {
	if c.peers.forwarded && !c.session.WritePermit.Held() { // a message or a subscription must not overtake those
		c.peers.await(c)
	}
	c.session.Repeated = true
	c.runLocally(cmd, args)
	c.session.Repeated = false
	if c.session.Missed() {
		c.partial.retryAfterMiss(cmd, args)
	}
}

// runLocally has written nothing if the request has missed a key.
func (c *client) runLocally(cmd *command.Command, args [][]byte) {
	if err := c.fetchMissingKeys(cmd, args); err != nil {
		keyspace.TakeMiss(c.session)
		c.fail(err)
		return
	}
	if c.session.Missed() {
		return
	}
	if cmd.IsSlow(args) {
		c.session.MayWait()
	}
	c.trackReads(cmd, args)
	held, pending := heldReply{kind: c.commit.begin(cmd)}, len(c.batch.pending)
	from := c.runUnderCommandLock(cmd, args)
	c.session.Repeated = false
	if held.kind != heldRead {
		held.span = c.session.WritePermit.EndSpan()
	}
	if c.session.Missed() {
		c.out.Truncate(from)
		c.session.Finish() // it has written nothing that could fail
		return
	}
	if !cmd.Has(command.NoQueue) {
		c.track.afterCommand()
	}
	if cmd.Has(command.Write | command.Atomic | command.NoQueue) {
		c.session.ServeWaiters()
	}
	waiter := c.session.TakeWaiter()
	if waiter != nil {
		c.flushBeforeWait()
		from = len(c.out.B)
		c.awaitItem(waiter, cmd, args)
		c.invalidateBlockedRead(cmd, args)
		held.span = waiter.Span
	}
	ofPrimary := waiter != nil && waiter.Term != nil // its reply does not come from this copy, which may be in a refill
	if !ofPrimary && c.session.WritePermit.ReadsMayWait() {
		c.commit.noteReads(cmd, args)
	}
	crowded := keyspace.DeferAcks(c.session)
	if crowded {
		c.commit.awaitTier()
	}
	if err := c.session.Finish(); err != nil {
		c.out.Truncate(from)
		c.fail(err)
	}
	if c.session.WritePermit.Uncommitted() {
		held.from, held.requests = from, int32(1+pending-len(c.batch.pending))
		c.commit.hold(cmd, held)
	}
	c.counters.noteReply(&c.server.counts, c.counters.command, c.out.B, from)
}

// admit waits until a request may run. After false it has been answered, or the connection is closing.
func (c *client) admit(cmd *command.Command, args [][]byte) bool {
	return c.admitFor(cmd, args, localOnly)
}

func (c *client) admitFor(cmd *command.Command, args [][]byte, n dataSource) bool {
	if c.server.paused.Load() != nil {
		c.awaitUnpaused(c.runner.Effective(cmd, args))
		if c.closing {
			return false
		}
	}
	if c.session.KnownLoaded() && !cmd.Has(command.OtherDatabases|command.Executes) {
		return true
	}
	return c.awaitRegionsOf(cmd, args, n) && c.access.recheckACL(cmd, args)
}

// fetchMissingKeys brings the keys of a request from tiers and peers, if memory lacks them.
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

// runUnderCommandLock runs a command under the gate that its row asks for, and returns where its reply begins.
func (c *client) runUnderCommandLock(cmd *command.Command, args [][]byte) (from int) {
	from = len(c.out.B)
	switch {
	case cmd.Has(command.Script | command.Executes):
		return c.runRestartable(cmd, args)
	case cmd.Has(command.Atomic), c.writesSeveral(cmd, args):
		c.runExclusively(cmd, args)
	case cmd.TouchesData():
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

// writesSeveral reports whether a request writes several keys of ordered regions, which is one step there.
func (c *client) writesSeveral(cmd *command.Command, args [][]byte) bool {
	return cmd.Keys.Last < 0 && len(args) > 2 && cmd.Has(command.Write) && c.session.WritePermit.Held()
}

// shareCommandLock takes the gate, shared. A client keeps it through a pipeline, and with it the time at which it
// took it. A write reads the clock again after another command, which may have been slow.
func (c *client) shareCommandLock(cmd *command.Command) error {
	if c.session.Sharing() && cmd != c.batch.last && cmd.Has(command.Write) {
		c.session.ReadClock()
	}
	c.batch.last = cmd
	return c.session.ShareUnlessBusy()
}

// runSeries carries out the current request together with the following ones that repeat its command
// on its key. It returns false if it has done nothing.
func (c *client) runSeries(cmd *command.Command, args [][]byte) bool {
	if c.replyMode != replyOn || c.track.on { // each request then needs its own steps of dispatch
		return false
	}
	if c.server.monitors.active.Load() || c.server.slowLog.precise() {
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
		c.runner.Run(cmd, &c.out, requests[i])
		return len(c.out.B) < wire.FlushSize
	})
	if done == 0 {
		return false
	}
	c.batch.pending = requests[done-1:]
	c.counters.repeated += int64(done - 1)
	return true
}
