// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/db/replication"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// Ordered regions, for a client. On the primary its writes take the usual path, and their replies wait
// for one commit. On another member they are forwarded.

// servePrimary lets this member run the commands of others while it is the primary.
func (s *Server) servePrimary() {
	config := redis.Config{Keyspace: s.space, Scripts: &s.scripts, Publish: s.broker.publishForwarded, Barrier: s.config.Barrier}
	if s.config.Limit != nil {
		config.AdmitReply = s.admitReply
	}
	executor := s.executorConfig()
	executor.AnswerLimit = func() int { return s.limits.Load().unchecked }
	s.config.Replicator.Calls.SetReadOnly(replication.RESP, func(request string) bool { return forward.OnlyReads(executor.Table, request) })
	s.config.Replicator.Executor.Decode(replication.RESP, redis.NewDecoder(executor.Table))
	s.config.Replicator.Executor.Handle(replication.RESP, redis.NewHandler(executor, config))
}

func (c *client) pendingForPrimary() bool { return c.sender.PendingFor(c.server.primary) }

func (c *client) placeOf(cmd *command.Command, args [][]byte) redis.Place {
	switch {
	case c.tx.open && cmd.Has(command.Executes) && c.tx.runnable():
		return redis.PlaceOfTransaction(c.session, &c.tx.watched, c.tx.queued)
	case c.tx.open:
		return redis.Anywhere
	case cmd.Has(command.Write):
		return redis.PlaceOf(c.session, cmd, args)
	case c.pendingForPrimary() && c.morePipelined() && redis.JoinsPending(c.session, cmd, args):
		return redis.OnPrimary
	}
	return redis.Anywhere
}

// runOrForwardToPrimary takes a request that has passed the checks, if it needs the primary.
func (c *client) runOrForwardToPrimary(cmd *command.Command, args [][]byte) (taken bool) {
	place := c.placeOf(cmd, args)
	if place == redis.Anywhere && c.partial.lacksKeys(cmd, args) {
		place = c.partial.placeOfRelayed(cmd, args)
	}
	if place == redis.Anywhere && c.server.isLight() {
		return c.partial.readCached(cmd, args) || c.relay.tryRelay(cmd, args)
	}
	if place == redis.Anywhere {
		return !c.session.KnownLoaded() && c.relay.tryRelay(cmd, args)
	}
	if c.track.on && c.cachesScript(cmd) {
		place = redis.Bound
	}
	if place == redis.Bound || !c.pendingForPrimary() {
		c.sender.Flush()
	}
	if c.peers.forwarded { // the next message may leave from this node
		c.peers.await(c)
	}
	admitted := !c.closing && c.admitFor(cmd, args, localOrPrimary)
	if !admitted {
		return true
	}
	queues := c.sender.Pending() || (place == redis.OnPrimary && c.partial.writesGranted(cmd, args)) // pending commands come first
	isPrimary := !queues && c.session.WritePermit.Take()
	if !isPrimary && cmd.Has(command.Script|command.Executes) {
		awaitOwnMessages(c)
	}
	refusal := c.checkReplicas(cmd, args)
	switch {
	case refusal != nil:
		c.route(cmd, args, refusal)
	case isPrimary:
		c.executeAdmitted(cmd, args)
	case cmd.Has(command.Watches):
		c.bound.newRequest().Watch(&c.tx.watched, args[1:])
	case place == redis.Bound:
		c.sendBound(cmd, args)
	case c.sendsInPlace(cmd, args):
		c.sender.SendInPlace(c.server.primary, cmd, args, &c.in)
	default:
		c.forwardToPrimary(cmd, args)
	}
	return true
}

func (c *client) checkReplicas(cmd *command.Command, args [][]byte) error {
	if cmd.Has(command.Executes) {
		return redis.CheckReplicasOfAll(c.session, c.tx.queued)
	}
	return redis.CheckReplicas(c.session, cmd, args)
}

// cachesScript reports whether the client may cache the result of a script in a request. Which keys that
// reads shows only where it runs, as it does for a transaction with SELECT.
func (c *client) cachesScript(cmd *command.Command) bool {
	isScript := func(q command.Request) bool { return q.Command.Has(command.Script | command.Selects) }
	return c.track.cachesNextRead() && (cmd.Has(command.Script) || slices.ContainsFunc(c.tx.queued, isScript))
}

func (c *client) sendBound(cmd *command.Command, args [][]byte) {
	if c.relay.cachesRelayed() {
		defer c.relay.invalidate(cmd, args)
	}
	c.bound.send(cmd, args)
	if !cmd.Has(command.Executes) {
		c.track.afterCommand()
	}
}

func (c *client) forwardToPrimary(cmd *command.Command, args [][]byte) {
	if c.server.isLight() {
		c.partial.beforeSending(cmd, args)
	}
	if c.relay.cachesRelayed() {
		defer c.relay.invalidate(cmd, args)
	}
	if cmd.Has(command.Executes) {
		tx := c.tx
		c.tx = transaction{}
		c.stopwatch.forwardsQueued(tx.queued)
		c.sender.AddTransaction(c.server.primary, &tx.watched, tx.queued)
		c.track.forgetCaching()
	} else {
		c.sender.Add(c.server.primary, cmd, args)
		c.track.afterCommand()
	}
	if c.replyMode != replyOn { // its reply has to be there to be dropped
		c.sender.Flush()
	}
}

var errNotPrimary = errors.New("this host is not the primary, so a script beside commands of the connection must name its keys of databases in KEYS")

// admitToDatabase is called before a command of a script that has not named a key of an ordered region.
func (c *client) admitToDatabase(cmd *command.Command, args [][]byte) error {
	if redis.PlaceOf(c.session, cmd, args) == redis.Anywhere {
		return nil
	}
	taken := c.session.WritePermit.Take()
	if taken {
		return nil
	}
	c.session.Transaction().Cancel(errNotPrimary) // see runRestartable
	return errNotPrimary
}

// preemptionDelay returns after how long a script that only reads starts again on the primary, or 0. Here it would keep
// the link from being read, and with that the primary's log and SCRIPT KILL.
func (c *client) preemptionDelay() time.Duration {
	o := c.server.config.Replicator
	if o == nil || o.Acts() || c.session.WritePermit.Held() {
		return 0
	}
	if !c.session.Database().Regions.AnyOrdered() {
		return 0
	}
	return 100 * time.Millisecond
}

// errTermEnded ends the wait of a blocked pop, which then goes to the next primary.
var errTermEnded = errors.New("this host is no longer the primary")

// awaitItem blocks until a registered read is served or given up, and answers it.
func (c *client) awaitItem(w *keyspace.Waiter, cmd *command.Command, args [][]byte) {
	began := time.Now()
	moved := c.awaitLocalRead(w, args)
	if !moved {
		return
	}
	timeout := w.Timeout
	if timeout > 0 {
		timeout = max(timeout-time.Since(began), 1)
	}
	c.sender.Block(c.server.primary, cmd, args, timeout)
}

// withTermOf returns a context that also ends with the term in which a read has blocked.
func withTermOf(ctx context.Context, w *keyspace.Waiter) (_ context.Context, release func()) {
	if w.Term == nil {
		return ctx, func() {}
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(w.Term.Context(), func() { cancel(errTermEnded) })
	return ctx, func() {
		stop()
		cancel(nil)
	}
}

// awaitOwnMessages precedes a request whose messages leave from the primary, and must not overtake those that have
// left from this node. They may be of another connection, as a publisher may use a pool.
func awaitOwnMessages(c *client) {
	if c.peers.published() {
		c.peers.await(c)
	}
	if peers := c.server.config.Bus; peers.Unsettled() {
		c.session.MayWait()
		c.session.WritePermit.Leave()
		peers.Settle(c.session.Context())
	}
}
