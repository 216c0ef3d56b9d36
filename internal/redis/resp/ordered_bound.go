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

// A boundPath carries out the requests of a client that need both the primary and this member.
type boundPath struct{ *client }

func (c boundPath) newRequest() *redis.BoundRequest {
	return &redis.BoundRequest{Target: c.server.primary, Sender: c.sender, Runner: &c.runner, Out: &c.out}
}

// send answers such a request. No commands may be pending.
func (c boundPath) send(cmd *command.Command, args [][]byte) {
	b, tx := c.newRequest(), c.tx
	if c.track.on || !command.Repeatable(tx.queued) { // the transaction may turn tracking on
		b.Read = c.trackPastRead
		c.partial.announced = c.server.tracking.announced.count.Load()
	}
	if !cmd.Has(command.Executes) {
		b.Requests = []command.Request{{Command: cmd, Args: args}}
		c.answer(b)
		return
	}
	c.tx = transaction{}
	c.watch.forwardsQueued(tx.queued)
	b.Requests, b.Multi, b.Watched = tx.queued, true, tx.watched
	c.answer(b)
	if tx.onlyStores() {
		tx.watched.DropInvalidated(c.session)
	}
	c.track.forgetCaching()
}

// sendReturned answers a unit that has turned out to be bound, or to have a long reply. Its reads are tracked already.
func (c boundPath) sendReturned(u forward.Unit) {
	if c.server.relays() {
		c.session.MayWait()
		c.server.longReply <- struct{}{}
		defer func() { <-c.server.longReply }()
	}
	b := c.newRequest()
	b.Multi = u.Multi
	for _, args := range u.Commands {
		b.Requests = append(b.Requests, command.Request{Command: c.server.table.LookupValid(args), Args: args})
	}
	if u.Watchlist != nil {
		b.Watched = *u.Watchlist
	}
	c.answer(b)
}

func (c boundPath) answer(b *redis.BoundRequest) {
	if !b.Multi {
		q := b.Requests[0]
		read, blocks := c.sender.WaitOf(q.Command, q.Args)
		if blocks && read.FromEnd { // each attempt would begin at a new end; this member's copy will know it
			c.fail(keyspace.ErrLoading)
			return
		}
		if blocks {
			c.poll(b, read.Timeout)
			return
		}
	}
	c.attempt(b)
}

func (c boundPath) attempt(b *redis.BoundRequest) {
	from := len(c.out.B)
	b.Run()
	c.session.ServeWaiters()
	if err := c.session.Finish(); err != nil {
		c.out.Truncate(from)
		c.fail(err)
	}
	if c.session.Turn.Uncommitted() {
		c.commit.add(heldReply{to: len(c.out.B), kind: heldOpaque})
	}
}

// boundPoll is how often a bound pop is tried. It cannot wait at the primary, which sees only some of its keys.
const boundPoll = 50 * time.Millisecond

func (c boundPath) poll(b *redis.BoundRequest, timeout time.Duration) {
	c.flushBeforeWait()
	ctx, resume := c.suspend(b.Requests[0].Args, timeout)
	defer resume()
	for more := true; more; more = ctx.Err() == nil {
		from := len(c.out.B)
		c.attempt(b)
		if !slices.Contains([]string{"*-1\r\n", "$-1\r\n", "_\r\n"}, borrow.String(c.out.B[from:])) {
			return
		}
		c.out.Truncate(from)
		c.unlocked(func() { sleep.For(ctx, boundPoll) })
	}
	c.giveUp(context.Cause(ctx))
}
