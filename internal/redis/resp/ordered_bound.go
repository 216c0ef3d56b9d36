// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"slices"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/sleep"
	"lateral/internal/redis/command"
	"lateral/internal/redis/forward"
	"lateral/internal/redis/forward/redis"
	"lateral/internal/redis/keyspace"
)

// A boundPath runs a client's bound requests. A request is bound if it needs both the primary and
// this host, for example a transaction that writes to a database and also uses a cache region or
// the connection. See redis.BoundRequest.
type boundPath struct{ client *client }

func (c boundPath) newRequest() *redis.BoundRequest {
	return &redis.BoundRequest{Target: c.client.server.primary, Sender: c.client.sender, Runner: &c.client.runner, Out: &c.client.out}
}

// send runs a bound command or transaction, and writes its reply. No forwarded commands may be
// pending.
func (c boundPath) send(cmd *command.Command, args [][]byte) {
	b, tx := c.newRequest(), c.client.tx
	if c.client.track.on || !command.Repeatable(tx.queued) { // The transaction itself may turn tracking on.
		b.Read = c.trackPastRead
		c.client.partial.announced = c.client.server.tracking.announced.count.Load()
	}
	if !cmd.Has(command.Executes) {
		b.Requests = []command.Request{{Command: cmd, Args: args}}
		c.answer(b)
		return
	}
	c.client.tx = transaction{}
	c.client.stopwatch.forwardsQueued(tx.queued)
	b.Requests, b.Multi, b.Watched = tx.queued, true, tx.watched
	c.answer(b)
	if tx.onlyStores() {
		tx.watched.DropInvalidated(c.client.session)
	}
	c.client.track.forgetCaching()
}

// sendReturned reruns, as a bound request, a forwarded command or transaction that the primary has
// sent back because it is bound or has a long reply. Its reads have already been tracked.
func (c boundPath) sendReturned(u forward.Unit) {
	// A relaying host fetches only one long reply at a time.
	if c.client.server.relays() {
		c.client.session.MayWait()
		c.client.server.longReply <- struct{}{}
		defer func() { <-c.client.server.longReply }()
	}
	b := c.newRequest()
	b.Multi = u.Multi
	for _, args := range u.Commands {
		b.Requests = append(b.Requests, command.Request{Command: c.client.server.table.LookupValid(args), Args: args})
	}
	if u.Watchlist != nil {
		b.Watched = *u.Watchlist
	}
	c.answer(b)
}

func (c boundPath) answer(b *redis.BoundRequest) {
	if !b.Multi {
		q := b.Requests[0]
		read, blocks := c.client.sender.ParseBlockingRead(q.Command, q.Args)
		// The read waits for entries after the current end of a stream, and each poll would start
		// at a new end. Refuse it until this host's replica can serve it.
		if blocks && read.FromEnd {
			c.client.fail(keyspace.ErrLoading)
			return
		}
		if blocks {
			c.poll(b, read.Timeout)
			return
		}
	}
	c.runOnce(b)
}

func (c boundPath) runOnce(b *redis.BoundRequest) {
	from := len(c.client.out.B)
	b.Run()
	c.client.session.ServeWaiters()
	if err := c.client.session.Finish(); err != nil {
		c.client.out.Truncate(from)
		c.client.fail(err)
	}
	if c.client.session.WritePermit.Uncommitted() {
		c.client.commit.add(heldReply{to: len(c.client.out.B), kind: heldOpaque})
	}
}

// boundPoll is how often a bound blocking pop is retried. It cannot block on the primary, which
// sees only some of its keys.
const boundPoll = 50 * time.Millisecond

// poll retries a bound blocking command until its reply is not null, or its wait is cancelled.
func (c boundPath) poll(b *redis.BoundRequest, timeout time.Duration) {
	c.client.flushBeforeWait()
	ctx, resume := c.client.suspend(b.Requests[0].Args, timeout)
	defer resume()
	for more := true; more; more = ctx.Err() == nil {
		from := len(c.client.out.B)
		c.runOnce(b)
		if !slices.Contains([]string{"*-1\r\n", "$-1\r\n", "_\r\n"}, borrow.String(c.client.out.B[from:])) {
			return
		}
		c.client.out.Truncate(from)
		c.client.withoutLock(func() { sleep.For(ctx, boundPoll) })
	}
	c.client.answerUnblocked(context.Cause(ctx))
}
