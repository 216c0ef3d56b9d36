// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"math"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A readState says whether the running command can be run again.
type readState byte

const (
	notReading readState = iota
	firstRead
	repeatedRead
)

// runRead runs a command that only reads. A long reply is sent in parts if the command allows that. Otherwise it is
// measured, and the command runs again with a buffer that fits.
func (c *client) runRead(cmd *command.Command, args [][]byte) (from int) {
	for state := firstRead; ; state = repeatedRead {
		var size int
		from, size = c.attemptRead(cmd, args, state)
		if size == 0 {
			return from
		}
		if cmd.RepliesWithString && c.replyMode == replyOn {
			c.streamString(args[1])
			return from
		}
		c.session.Release()
		buffer, err := c.awaitReplyBuffer(size)
		if err != nil {
			from = len(c.out.B)
			c.fail(err)
			return from
		}
		c.out.B = append(buffer, c.out.B...)
		c.session.Share()
	}
}

// attemptRead returns the size of the buffer that the reply has lacked, or 0.
func (c *client) attemptRead(cmd *command.Command, args [][]byte, state readState) (from, lacked int) {
	from = len(c.out.B)
	hits, misses := c.session.Hits, c.session.Misses
	c.reading, c.measureLimit, c.out.Streams = state, c.server.measureLimit(cmd), c.replyMode == replyOn
	c.runner.Run(cmd, &c.out, args)
	c.reading = notReading
	if len(c.out.B) == from {
		lacked = c.out.Wanted
	}
	c.out.Wanted = 0
	overtaken := lacked == 0 && cmd.ReadsSeveral(args) && c.session.Sharing() && c.session.Overtaken()
	if overtaken || lacked > 0 {
		c.out.Truncate(from)
		c.session.Hits, c.session.Misses = hits, misses
	}
	if overtaken && !c.session.Missed() {
		c.runExclusively(cmd, args)
	}
	c.measureLimit, c.out.Streams = 0, false
	return from, lacked
}

// measureLimit returns up to which size the reply of a read is measured, or 0 if it has the bound of any other.
func (s *Server) measureLimit(cmd *command.Command) int {
	if cmd.RepliesWithString {
		return math.MaxInt / 2
	}
	if s.space.Budget().Bound() == 0 {
		return 0
	}
	return s.limits.Load().measured
}

// streamString answers GET without a copy of the string.
func (c *client) streamString(key []byte) {
	v := c.session.Get(key)
	text, err := v.Text()
	err = cmp.Or(keyspace.TakeReadError(c.session), err)
	switch {
	case c.session.Missed():
	case err != nil:
		c.fail(err)
	case !v.Found():
		c.out.Null()
	default:
		c.out.StreamBulk(text)
	}
}

// awaitReplyBuffer returns an empty buffer that is charged to the client.
func (c *client) awaitReplyBuffer(size int) ([]byte, error) {
	granted := c.awaitReserved(replyBuffer, min(size, int(c.server.budget.share.Load())))
	if !granted {
		return nil, wire.ErrNoRoom
	}
	if c.server.isLarge(size) { // the claim may wait for the collector
		c.session.MayWait()
	}
	if err := c.session.Reserve(size); err != nil {
		return nil, err
	}
	c.mayOverdraw = true
	c.memory.charge(replyBuffer, size)
	return make([]byte, 0, size), nil
}
