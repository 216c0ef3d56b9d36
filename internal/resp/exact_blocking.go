// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/sleep"
)

// Blocking reads of exact regions wait at their origin. The leader knows nothing of blocked
// clients, so they survive its loss.

const (
	// majorityPoll is how often a blocked read is tried while its region has no majority.
	majorityPoll = 100 * time.Millisecond
	// refusalPause is how long a queue without a majority delays a refusal.
	refusalPause = time.Second
)

// parseBlocking returns the read of a command that would block if its keys were empty. It carries
// nothing out.
func (c *client) parseBlocking(cmd *command, args [][]byte) (read blockingRead, blocks bool) {
	if cmd.flags&blocking == 0 {
		return read, false
	}
	from, failed := len(c.out.B), c.out.Failed
	c.parsed, c.out.Failed = new(blockingRead), nil
	cmd.run(c, args)
	read = *c.parsed
	c.parsed, c.out.Failed, c.out.B = nil, failed, c.out.B[:from] // the leader reports errors
	return read, read.blocks
}

// onlyParses records the read if parseBlocking runs the command, which then has to return.
func (c *client) onlyParses(r blockingRead) bool {
	if c.parsed != nil {
		*c.parsed = r
	}
	return c.parsed != nil
}

// holdsAny reports whether this node's copy of an exact region has one of some keys.
func (c *client) holdsAny(r *region, keys [][]byte) bool {
	return slices.ContainsFunc(keys, func(key []byte) bool {
		_, found := r.exact.Local().Get(c.at(key).name)
		return found
	})
}

// popsFromEmpty carries out a blocking pop if this node sees no item for it, and reports whether it
// has. Other pops are sent with the rest of the pipeline.
func (c *client) popsFromEmpty(r *region, cmd *command, args [][]byte) bool {
	if !r.queue.Load() {
		r.queue.Store(true)
	}
	read, blocks := c.parseBlocking(cmd, args)
	if !blocks || c.holdsAny(r, read.keys) {
		return false
	}
	c.sendForwarded()
	c.track.settle()
	if !c.ending {
		c.retryBlocked(r, args, read.timeout)
	}
	return true
}

// mayRepeat reports whether a command has failed for lack of a majority, and without an effect.
func mayRepeat(cmd *command, err error) bool {
	if errors.Is(err, cache.ErrInDoubt) {
		return cmd.flags&write == 0 || mutant.Off(mutant.PopInDoubtIsNotRepeated)
	}
	return errors.Is(err, cache.ErrNoMajority)
}

// blockAfter waits out the timeout of a blocking read that has failed, if it is known to have taken
// nothing. It returns false for all other units.
func (c *client) blockAfter(r *region, u unit, err error) bool {
	if c.ending || u.multi {
		return false
	}
	args := u.commands[0]
	cmd := c.f.table.fitting(args)
	if !mayRepeat(cmd, err) {
		return false
	}
	read, blocks := c.parseBlocking(cmd, args)
	if blocks {
		c.retryBlocked(r, args, read.timeout)
	}
	return blocks
}

// attempt sends a blocked read once. It returns an outcome with retry if the read has to wait, and
// with an error too if that is for a majority.
//
// A pop whose outcome is in doubt may have taken an item, so it cannot go on waiting. While this
// node sees no item, it therefore only asks the leader whether there is one.
func (c *client) attempt(r *region, cmd *command, args, keys [][]byte) (outcome, error) {
	waits := outcome{retry: args}
	if cmd.flags&write != 0 && !c.holdsAny(r, keys) {
		exists := append([][]byte{[]byte("EXISTS")}, keys...)
		reply, err := c.callLeader(r, []unit{{commands: [][][]byte{exists}}})
		switch {
		case errors.Is(err, cache.ErrNoMajority), errors.Is(err, cache.ErrInDoubt):
			return waits, err
		case err != nil:
			return outcome{}, err
		case readOutcome(&reply).answer == ":0\r\n":
			return waits, nil
		}
	}
	reply, err := c.callLeader(r, []unit{{commands: [][][]byte{args}}})
	switch {
	case err == nil:
		return readOutcome(&reply), nil
	case mayRepeat(cmd, err):
		return waits, err
	}
	return outcome{}, err
}

// retryBlocked repeats a blocking command whenever one of its keys changes, and answers it.
func (c *client) retryBlocked(r *region, args [][]byte, timeout time.Duration) {
	c.mayWait()
	cmd := c.f.table.fitting(args)
	if cmd == nil {
		c.fail(errBadUnit)
		return
	}
	read, _ := c.parseBlocking(cmd, args)
	var names []string
	for _, key := range read.keys {
		names = append(names, c.at(key).name)
	}
	changed, unwatch := r.exact.Changes(names...)
	defer unwatch()
	if c.silence == speaks {
		c.flush() // the answers to earlier requests
	}
	ctx, done := c.blocking(c.ctx)
	defer done()
	if timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, timeout)
		defer cancel()
	}
	hungUp, stop := c.watchConnection()
	defer stop()
	for { // the first attempt is made whatever the timeout is
		o, err := c.attempt(r, cmd, args, read.keys)
		switch {
		case len(o.retry) == 0 && err != nil:
			c.failForwarded(r, err, unit{commands: [][][]byte{args}})
			return
		case len(o.retry) == 0:
			c.deliver(r, &o)
			return
		}
		args = o.retry
		var poll <-chan time.Time
		if err != nil {
			poll = time.After(majorityPoll)
		}
		// Invalidations may be pushed meanwhile, unless later reads are tracked already.
		pushes := len(c.forwarded.units) <= 1
		if pushes {
			c.mu.Unlock()
		}
		select {
		case <-changed:
		case <-poll:
		case <-hungUp:
		case <-ctx.Done():
		}
		if pushes {
			c.mu.Lock()
		}
		if ctx.Err() != nil || closed(hungUp) {
			break
		}
	}
	switch why := context.Cause(ctx); {
	case closed(hungUp), why == errStopping:
		c.ending = true
	case why == errUnblocked:
		c.out.Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
	default:
		c.out.NullArray()
	}
}

// failForwarded answers a unit that the leader has not answered.
//
// Workers of job queues survive what a restart of Redis causes: LOADING and closed connections.
// Celery and RQ exit on any other error, also on a connection on which they never block. So a
// region from which clients of this node take jobs fails in these two ways, and so does one that
// this node has no copy of yet. Counters and pushes keep INDOUBT, so that no library repeats them.
func (c *client) failForwarded(r *region, err error, u unit) {
	switch queue := r.queue.Load(); {
	case c.ending:
	case errors.Is(err, cache.ErrNoMajority) && (queue || r.exact.Group.Now() == 0):
		if queue {
			c.pauseBeforeRefusal()
		}
		c.out.Error("LOADING " + err.Error() + " (CLUSTERDOWN)")
	case errors.Is(err, cache.ErrInDoubt) && queue && !c.accumulates(u):
		c.f.c.Logger.Info("RESP client closed: the outcome of its command is not known", "client", c.addr(), "error", err)
		c.ending = true
	default:
		c.fail(err)
	}
}

// pauseBeforeRefusal slows down workers that repeat a refused command at once, as Celery and BullMQ
// do. A pipeline pauses once.
func (c *client) pauseBeforeRefusal() {
	pipelined := c.inRefusedPipeline()
	if !pipelined {
		c.mayWait()
		sleep.For(c.f.stopped, refusalPause)
	}
	c.refused(pipelined || len(c.forwarded.units) > 1)
}

// accumulates reports whether a unit is a single command that counts or appends. Transactions and
// scripts may do that too, but workers send them.
func (c *client) accumulates(u unit) bool {
	if u.multi || len(u.commands) == 0 {
		return false
	}
	return c.f.table.fitting(u.commands[0]).flags&adds != 0
}
