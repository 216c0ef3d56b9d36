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

// A requestBatch is requests that are parsed before the first is carried out, so that their keys can be
// prefetched. They are views of the input buffer.
type requestBatch struct {
	all      [][][]byte
	pending  [][][]byte         // the end of all, from the current request on
	commands []*command.Command // of all; nil for an unknown one
	keys     []string           // to prefetch
	last     *command.Command   // the last of them that ran under the shared gate

	forwardsWrites bool // so their keys are not needed here
}

const maxBatch = keyspace.MaxSeries

// command returns that of the current request, or of one that is ahead of it; nil if there is none.
func (b *requestBatch) command(ahead int) *command.Command {
	if ahead >= len(b.pending) {
		return nil
	}
	return b.commands[len(b.all)-len(b.pending)+ahead]
}

// readKeys yields the keys on whose values the requests depend.
func (b *requestBatch) readKeys(yield func(key []byte) bool) {
	for i, cmd := range b.commands {
		if cmd != nil && cmd.Takes(len(b.all[i])) && !cmd.EachRead(b.all[i], yield) {
			return
		}
	}
}

// serveInGoroutine reads requests and answers them until the connection ends, in a goroutine that may block.
// It returns true if pause does after a turn; that may be nil.
func (c *client) serveInGoroutine(pause func() bool) (open bool) {
	defer c.interruptAtStop()()

	for !c.server.stopping() {
		var from io.Reader = c.conn
		if c.early.Len() > 0 {
			from = &c.early
		}
		c.mayWait = true
		err := c.in.Fill(from)
		c.mayWait = false
		if err == wire.ErrNoRoom {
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

// refuseUnreadable answers a request that cannot be read to its end.
func (c *client) refuseUnreadable(why error) {
	c.mu.Lock()
	c.fail(why)
	c.flush()
	c.closing = true
	c.mu.Unlock()
	c.output.drain()
}

// serveTurn carries out the requests that have arrived, and writes the replies. It returns false when the
// connection is to be closed.
func (c *client) serveTurn() (open bool) {
	c.lastActive.Store(c.server.uptimeSeconds.Load())
	c.adoptLimits()
	c.pushes.setInTurn(true)
	defer c.pushes.setInTurn(false)
	open = c.pushes.send()
	if !open {
		return false
	}
	c.waits.arrived = c.server.uptime()
	for more := true; more && !c.closing; {
		more = c.runBatch()
	}
	deferred := c.commit.leaveToLoop()
	if !deferred {
		c.flushLast()
	}
	if c.sender.Pending() && !c.session.InLoop() { // a commit has taken it out of the loop that was to send them
		c.sender.Flush()
		c.flushLast()
	}
	c.endPipeline()
	c.settleMemory()
	if c.closing && !c.output.empty() && !c.server.stopping() { // at the stop, end delivers it
		c.session.MayWait()
		c.output.drain()
	}
	return !c.closing
}

// runBatch reports whether more requests may have arrived.
func (c *client) runBatch() (more bool) {
	more, err := c.readBatch()
	if len(c.batch.all) > 0 {
		c.stopwatch.start()
	}
	b := &c.batch
	for b.pending = b.all; len(b.pending) > 0 && !c.closing; b.pending = b.pending[1:] {
		c.runRequest(b.pending[0])
	}
	b.pending = nil
	keyspace.EndBatch(c.session)
	joinsNext := more && err == nil && !c.closing && c.pendingForPrimary() // arguments stay until the next read
	if c.sender.Pending() && !joinsNext {
		c.settleForwarded(!more && err == nil)
	}
	if !c.sender.Pending() {
		c.stopwatch.lap()
	}
	if c.session.InLoop() {
		c.loopHandler.conn.FlushIfMany()
	}
	if err != nil && c.restart.state != nil { // its answer would precede those of the postponed requests
		c.restart.state = nil
		return false
	}
	if _, skipped := err.(wire.LimitError); skipped {
		c.refuseSkipped(err)
		return true
	}
	if err != nil && !c.closing {
		c.server.counts.protocol.Add(1)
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
	switch {
	case len(args) == 0: // an empty line
	case c.replyMode != replyOn:
		c.dispatchMuted(args)
	default:
		c.dispatch(args)
	}
	if borrow.Checked && !c.sender.Pending() && !c.in.Surrendered(args) {
		for _, arg := range args {
			borrow.Release(arg)
		}
	}
	if len(c.out.B) >= wire.FlushSize || c.out.Rest.At > 0 {
		c.stopwatch.pause()
		c.flush()
		c.stopwatch.resume()
	}
	c.restart.resumedDeadline = 0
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
	b.forwardsWrites = c.session.Database().Base.Ordered && c.server.config.Replicator.Follows()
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
		if c.in.Unauthenticated { // the next request may be read with other limits
			break
		}
		c.noteKey(cmd, args)
	}
	if len(b.keys) > 1 { // for one key there is nothing to overlap
		c.session.Database().Base.Warm(b.keys)
	}
	if c.authenticated && len(b.all) > 1 && keyspace.MayReadAhead(c.session) {
		keyspace.WantAhead(c.session, b.readKeys)
		keyspace.FetchWanted(c.session)
	}
	return more, err
}

// noteKey adds the first key of a request to those that are prefetched.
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

// morePipelined reports whether requests have arrived behind the current one.
func (c *client) morePipelined() bool {
	return len(c.batch.pending) > 1 || c.in.Buffered() > 0 || c.early.Len() > 0
}
