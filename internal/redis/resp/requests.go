// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"io"
	"strings"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A requestBatch holds requests that are all parsed before the first is executed, so that their
// keys can be prefetched. The requests point into the input buffer.
type requestBatch struct {
	all      [][][]byte
	pending  [][][]byte         // the tail of all, starting with the current request
	commands []*command.Command // the command of each request in all; nil if unknown
	keys     []string           // the keys to prefetch
	last     *command.Command   // the last command that ran under the shared command lock

	forwardsWrites bool // writes go to the primary, so their keys need not be prefetched
}

const maxBatch = keyspace.MaxSeries

// command returns the command of a request in the batch, or nil if there is none. An offset of 0 is
// the current request, 1 the next, and so on.
func (b *requestBatch) command(offset int) *command.Command {
	if offset >= len(b.pending) {
		return nil
	}
	return b.commands[len(b.all)-len(b.pending)+offset]
}

// readKeys yields the keys on whose values the requests depend.
func (b *requestBatch) readKeys(yield func(key []byte) bool) {
	for i, cmd := range b.commands {
		if cmd != nil && cmd.AcceptsArgCount(len(b.all[i])) && !cmd.EachRead(b.all[i], yield) {
			return
		}
	}
}

// serveInGoroutine reads and answers requests with blocking I/O, outside an event loop. It returns
// false when the connection ends or the server stops. If pause is not nil, it is called after each
// round of replies; when it returns true, serveInGoroutine returns true and leaves the connection
// open.
func (c *client) serveInGoroutine(pause func() bool) (open bool) {
	defer c.interruptAtStop()()

	for !c.server.stopping() {
		// Requests that arrived during a wait come before new input.
		var from io.Reader = c.conn
		if c.early.Len() > 0 {
			from = &c.early
		}
		c.mayWait = true
		err := c.in.Fill(from)
		c.mayWait = false
		// If the input buffer could not grow, wait for memory and try again.
		if err == wire.ErrNoBufferMemory {
			available := c.awaitMemory()
			if available {
				continue
			}
			c.refuseUnreadable(err)
		}

		if errors.Is(err, io.EOF) { // the client may have closed only its sending side
			c.output.drain()
		}
		if err != nil {
			return false
		}
		c.mu.Lock()
		open = c.serveTurn()
		paused := open && pause != nil && pause()
		c.mu.Unlock()
		if !open || paused {
			return open
		}
	}
	return false
}

// refuseUnreadable replies with an error to a request that cannot be read completely, and marks the
// connection for closing.
func (c *client) refuseUnreadable(why error) {
	c.mu.Lock()
	c.fail(why)
	c.flush()
	c.closing = true
	c.mu.Unlock()
	c.output.drain()
}

// serveTurn executes the requests that have arrived, and writes their replies. It returns false if
// the connection must be closed.
func (c *client) serveTurn() (open bool) {
	c.lastActive.Store(c.server.uptimeSeconds.Load())
	c.adoptLimits()
	c.pubsub.Pushes.SetInTurn(true)
	defer c.pubsub.Pushes.SetInTurn(false)
	// Pushes that were queued before these requests are sent before their replies.
	open = c.sendPushes()
	if !open {
		return false
	}
	c.waits.arrived = c.server.uptime()
	for more := true; more && !c.closing; {
		more = c.runBatch()
	}
	// If the replies wait for a commit, let the event loop send them later. Otherwise send them
	// here.
	deferred := c.commit.leaveToLoop()
	if !deferred {
		c.flushLast()
	}
	// If waiting for a commit took the client out of its event loop, the loop will not send its
	// forwarded commands, so send them here.
	if c.sender.Pending() && !c.session.InLoop() {
		c.sender.Flush()
		c.flushLast()
	}
	c.endPipeline()
	c.settleMemory()
	// Deliver the last replies before closing. At shutdown, finishConnection does that.
	if c.closing && !c.output.empty() && !c.server.stopping() {
		c.session.MayWait()
		c.output.drain()
	}
	return !c.closing
}

// runBatch parses and executes one batch of requests. It reports whether more requests may be
// buffered.
func (c *client) runBatch() (more bool) {
	more, err := c.readBatch()
	b := &c.batch
	for b.pending = b.all; len(b.pending) > 0 && !c.closing; b.pending = b.pending[1:] {
		c.runRequest(b.pending[0])
	}
	b.pending = nil
	c.stopwatch.settle()
	keyspace.EndBatch(c.session)
	// Commands pending for the primary can be sent together with the next batch, because their
	// arguments stay valid until the socket is read again.
	joinsNext := more && err == nil && !c.closing && c.pendingForPrimary()
	if c.sender.Pending() && !joinsNext {
		c.settleForwarded(!more && err == nil)
	}
	if c.session.InLoop() {
		c.loopHandler.conn.FlushIfMany()
	}
	if err != nil {
		c.commit.settle()
	}
	// The batch ended in a parse error, but its earlier requests were saved for the next process.
	// The error's reply would have to follow theirs, so close the connection instead of handing it
	// over.
	if err != nil && c.restart.state != nil {
		c.restart.state = nil
		return false
	}
	// A request that was too large has been skipped, and the connection stays usable. Any other
	// parse error closes it.
	if _, skipped := err.(wire.LimitError); skipped && !c.closing {
		c.refuseSkipped(err)
		return true
	}
	if err != nil && !c.closing {
		c.server.stats.Protocol.Add(1)
		c.out.Error("ERR Protocol error" + strings.TrimPrefix(err.Error(), wire.ErrProtocol.Error()))
		c.closing = true
	}
	return more
}

// refuseSkipped answers a request that was too large to be read.
func (c *client) refuseSkipped(why error) {
	c.tx.failed = c.tx.open
	if c.replyMode == replyOn {
		c.fail(why)
	}
}

func (c *client) runRequest(args [][]byte) {
	if c.held != nil && !c.commit.mayFollow(c.batch.command(0), args) {
		c.commit.settle()
	}
	c.shareAcks()
	switch {
	case len(args) == 0, c.closing: // an empty line, or a failed commit
	case c.replyMode != replyOn:
		c.dispatchMuted(args)
	default:
		c.dispatch(args)
	}
	// In builds that check borrowed memory, mark the arguments as invalid.
	if borrow.Checked && !c.sender.Pending() && c.held == nil && !c.in.Surrendered(args) {
		for _, arg := range args {
			borrow.Release(arg)
		}
	}
	// Send replies in the middle of a pipeline if they have grown large, or end in a streamed
	// reply.
	if len(c.out.B) >= wire.FlushSize || c.out.Rest.At > 0 {
		c.stopwatch.pause()
		c.flush()
		c.stopwatch.resume()
	}
	c.restart.resumedDeadline = 0
	// At a restart, leave the remaining requests to the next process. At any shutdown, close the
	// connection once stopExecuteTimeout has passed.
	if c.mustPark() {
		c.postponeRemaining()
	}
	if c.server.overdue.Load() {
		c.sender.Flush()
		c.closing = true
	}
}

// readBatch parses the requests that have arrived, up to maxBatch, and prefetches their keys.
func (c *client) readBatch() (more bool, err error) {
	b := &c.batch
	b.all, b.keys = b.all[:0], b.keys[:0]
	b.commands = b.commands[:0]
	b.last = nil
	b.forwardsWrites = c.session.Database().Base.Ordered && c.server.host.Replicator.Follows()
	c.session.BeginBatch()
	for len(b.all) < maxBatch {
		var args [][]byte
		args, more, err = c.in.Next()
		if !more {
			break
		}
		cmd := c.lookup(args)
		b.all = append(b.all, args)
		b.commands = append(b.commands, cmd)
		if c.in.Unauthenticated { // An AUTH may change the limits with which the next request is parsed.
			break
		}
		c.noteKey(cmd, args)
	}
	// Prefetch the keys into the CPU cache together, so that their memory accesses overlap. A
	// single key gains nothing.
	if len(b.keys) > 1 {
		c.session.Database().Base.Warm(b.keys)
	}
	// Fetch the batch's keys that are not in memory all at once, rather than per request.
	if c.authenticated && len(b.all) > 1 && keyspace.MayReadAhead(c.session) {
		keyspace.WantAhead(c.session, b.readKeys)
		keyspace.FetchWanted(c.session)
	}
	return more, err
}

// noteKey adds the first key of a request to the batch's keys to prefetch.
func (c *client) noteKey(cmd *command.Command, args [][]byte) {
	if cmd == nil || cmd.FirstKey(args) == nil {
		return
	}
	if cmd.Has(command.Write) && c.batch.forwardsWrites {
		return
	}
	key := c.session.Key(cmd.FirstKey(args))
	if key.Region != c.session.Database().Base {
		return
	}
	keys := c.batch.keys
	if cmd.Has(command.Series) && len(keys) > 0 && keys[len(keys)-1] == key.Name {
		return
	}
	c.batch.keys = append(keys, key.Name)
}

// morePipelined reports whether more requests have arrived after the current one.
func (c *client) morePipelined() bool {
	return len(c.batch.pending) > 1 || c.in.Buffered() > 0 || c.early.Len() > 0
}
