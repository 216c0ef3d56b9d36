// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"hash/crc32"
	"sync/atomic"

	"lateral/internal/base/borrow"
	"lateral/internal/redis/command"
	"lateral/internal/redis/wire"
)

// An attemptPath answers a client's writes on a replica if they change nothing, which saves the
// round trip to the primary. See keyspace.Attempt.
//
// Any error abandons the attempt, even an error that a script catches. So errors are counted,
// logged and worded in the same way as without an attempt.
type attemptPath struct {
	client  *client
	onError func(text string) // abandons the attempt; stored to avoid an allocation per request
}

// maxAttemptBytes is the size of the largest request that is attempted. A command may copy its
// arguments before it knows whether it writes.
const maxAttemptBytes = 64 << 10

// try runs a request that would otherwise be forwarded to the primary. If it returns false, it has
// written no reply and left no trace.
func (p *attemptPath) try(cmd *command.Command, args [][]byte) (answered bool) {
	c := p.client
	// The request must not overtake earlier requests of its pipeline, nor run after they were
	// refused.
	if c.held != nil || c.sender.Pending() || c.sender.Refuses(c.server.primary) || !cmd.MayChangeNothing(args) {
		return false
	}
	attempt := c.session.Attempt()
	if !attempt.Possible() || wire.Size(args) > maxAttemptBytes {
		return false
	}
	history := c.server.attempts.of(cmd, args)
	if !history.isDue() {
		history.noteForwarded()
		return false
	}
	if p.onError == nil {
		p.onError = func(string) { attempt.Abandon() }
	}
	from := len(c.out.B)
	c.stopwatch.begin()
	attempt.Begin()
	c.out.Failed = p.onError
	p.run(cmd, args)
	c.out.Failed = c.stopwatch.noteError
	answered = attempt.End()
	if !answered {
		c.out.Truncate(from)
		c.stopwatch.abandon()
		history.noteForwarded()
		return false
	}
	c.stopwatch.end(cmd, args, 1, from)
	history.noteAnswered()
	c.caching.AfterCommand()
	return true
}

// run runs the request of an attempt under the command lock.
func (p *attemptPath) run(cmd *command.Command, args [][]byte) {
	c := p.client
	if err := cmd.CheckMemory(c.session); err != nil {
		c.fail(err)
		return
	}
	switch cmd.Isolation(args, true) {
	case command.OwnTransaction: // A script takes the lock itself, after it has been compiled.
		c.session.Release()
		c.runTransaction(cmd, args)
	case command.Exclusive: // All keys must be seen at the same point in the log.
		c.runExclusively(cmd, args)
	default:
		if err := c.shareCommandLock(cmd); err != nil {
			c.fail(err)
			return
		}
		c.runner.Run(cmd, &c.out, args)
	}
}

// attemptHistories keeps requests that always write, such as a script that increments a counter,
// from paying for an attempt each time. There is one history for each command and each script. Two
// of them may share a history, which affects only their speed.
type attemptHistories [512]attemptHistory

func (h *attemptHistories) of(cmd *command.Command, args [][]byte) *attemptHistory {
	name := borrow.Bytes(cmd.Name)
	if cmd.Has(command.Script) {
		name = args[1]
	}
	return &h[crc32.ChecksumIEEE(name)%uint32(len(h))]
}

// An attemptHistory counts the requests that were forwarded since the last successful attempt.
type attemptHistory struct{ forwarded atomic.Uint32 }

// Once freeAttempts attempts in a row have been abandoned, only one in attemptInterval requests is
// attempted, until an attempt succeeds. An attempt costs a few percent of a forwarded request, so
// it pays even if it seldom succeeds.
const (
	freeAttempts    = 16
	attemptInterval = 32
)

func (h *attemptHistory) isDue() bool {
	n := h.forwarded.Load()
	return n < freeAttempts || n%attemptInterval == 0
}

func (h *attemptHistory) noteForwarded() { h.forwarded.Add(1) }

func (h *attemptHistory) noteAnswered() {
	if h.forwarded.Load() != 0 { // Avoid a write to memory that all event loops share.
		h.forwarded.Store(0)
	}
}
