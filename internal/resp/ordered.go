// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/internal/order"
	"lateral/internal/order/redis"
	"lateral/internal/resp/command"
	"lateral/internal/resp/keyspace"
)

// Ordered regions, for a client. On the primary its writes take the usual path, and their replies wait
// for one commit. On another member they are forwarded.

// servePrimary lets this member run the commands of others while it is the primary.
func (s *Server) servePrimary() {
	config := redis.Config{Keyspace: s.space, Receivers: s.subscribers.receivers}
	s.config.Order.Handle(order.RESP, redis.NewHandler(s.executorConfig(), config))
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

// tryOrdered takes a request that has passed the checks, if it needs the primary.
func (c *client) tryOrdered(cmd *command.Command, args [][]byte) (taken bool) {
	place := c.placeOf(cmd, args)
	if place == redis.Anywhere {
		return false
	}
	if c.track.on && c.cachesScript(cmd) {
		place = redis.AsPrimary
	}
	if place == redis.AsPrimary || !c.pendingForPrimary() {
		c.sender.Flush()
	}
	admitted := !c.closing && c.admit(cmd, args)
	if !admitted {
		return true
	}
	if place == redis.AsPrimary {
		c.runAsPrimary(cmd, args)
		return true
	}
	isPrimary := !c.sender.Pending() && c.session.Turn.Take() // pending commands come first
	if isPrimary {
		c.carryOut(cmd, args)
	} else {
		c.forwardToPrimary(cmd, args)
	}
	return true
}

// cachesScript reports whether the client may cache the result of a script in a request. Which keys that
// reads shows only where it runs.
func (c *client) cachesScript(cmd *command.Command) bool {
	isScript := func(q command.Request) bool { return q.Command.Has(command.Script) }
	return c.track.cachesNextRead() && (cmd.Has(command.Script) || slices.ContainsFunc(c.tx.queued, isScript))
}

func (c *client) runAsPrimary(cmd *command.Command, args [][]byte) {
	err := c.session.AcquireTurn()
	if err == nil {
		c.carryOut(cmd, args)
		return
	}
	if cmd.Has(command.Executes) {
		c.tx = transaction{}
	}
	c.fail(err)
}

func (c *client) forwardToPrimary(cmd *command.Command, args [][]byte) {
	if cmd.Has(command.Executes) {
		tx := c.tx
		c.tx = transaction{}
		c.watch.forwardsQueued(tx.queued)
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

var errNotPrimary = errors.New("this node is not the primary, so a script beside commands of the connection must name its keys of ordered regions in KEYS")

// admitToOrder is called before a command of a script that has not named a key of an ordered region.
func (c *client) admitToOrder(cmd *command.Command, args [][]byte) error {
	if redis.PlaceOf(c.session, cmd, args) == redis.Anywhere {
		return nil
	}
	taken := c.session.Turn.Take()
	if taken {
		return nil
	}
	c.session.Transaction().Cancel(errNotPrimary) // see prepareRestart
	return errNotPrimary
}

// preemption returns after how long a script that only reads starts again on the primary, or 0. Here it would keep
// the link from being read, and with that the primary's log and SCRIPT KILL.
func (c *client) preemption() time.Duration {
	o := c.server.config.Order
	if o == nil || o.Acts() || c.session.Turn.Held() {
		return 0
	}
	if !slices.ContainsFunc(c.session.Database().Regions, func(r *keyspace.Region) bool { return r.Ordered }) {
		return 0
	}
	return 100 * time.Millisecond
}

// errTermEnded ends the wait of a blocked pop, which then goes to the next primary.
var errTermEnded = errors.New("this node is no longer the primary")

// awaitItem blocks until a registered read is served or given up, and answers it.
func (c *client) awaitItem(w *keyspace.Waiter, cmd *command.Command, args [][]byte) {
	began := time.Now()
	moved := c.awaitRead(w)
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

// awaitCommit returns when the replies may be sent.
func (c *client) awaitCommit() {
	term := c.session.Turn.Finish()
	if term == nil {
		c.committed(nil)
		return
	}
	c.session.MayWait()
	c.committed(term.Await(c.session.Context()))
}

// deferCommit reports whether the event loop is to wait for the commit, and keep the client.
func (c *client) deferCommit() bool {
	if !c.session.Turn.Uncommitted() || !c.session.InLoop() || c.sender.Pending() {
		return false
	}
	if !c.mayLeavePending() || !c.output.empty() {
		return false
	}
	c.session.Release()
	c.polled.term = c.session.Turn.Finish()
	return c.polled.term != nil
}

// committed follows a commit. After an error the replies are dropped, as they may be wrong.
func (c *client) committed(err error) {
	if err != nil {
		c.out.Truncate(0)
		forwardClient{c}.CloseInDoubt(err)
	}
	if len(c.messages.list) > 0 {
		c.messages.send(c.server.config.Mesh)
	}
}

// heldMessages are what a client has published after writes that are not committed yet. A subscriber on
// another member must find these writes when it receives the message.
type heldMessages struct {
	list  []heldMessage
	bytes int
}

type heldMessage struct{ channel, text string }

// Beyond these limits the messages leave early, since a link drops a larger burst.
const (
	maxHeldMessages = 256
	maxHeldBytes    = 1 << 20
)

// publish sends a message to the other members, or holds it back.
func (h *heldMessages) publish(mesh Mesh, channel, text string, hold bool) {
	if !hold && len(h.list) == 0 {
		mesh.Publish(channel, text)
		return
	}
	h.list = append(h.list, heldMessage{channel, text})
	h.bytes += len(channel) + len(text)
	if len(h.list) >= maxHeldMessages || h.bytes >= maxHeldBytes {
		h.send(mesh)
	}
}

func (h *heldMessages) send(mesh Mesh) {
	for _, m := range h.list {
		mesh.Publish(m.channel, m.text)
	}
	*h = heldMessages{}
}
