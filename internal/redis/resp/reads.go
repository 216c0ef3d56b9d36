// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"math"

	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// A readState says whether the running command is a read, which can be run again if its reply does
// not fit, and whether this is its first run.
type readState byte

const (
	notReading readState = iota
	firstRead
	repeatedRead
)

// runRead runs a read-only command, and returns the offset of its reply in c.out. A long reply is
// streamed if the command supports that. Otherwise the reply is measured, and the command runs
// again with a large enough buffer.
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
		// Release the command lock while waiting for the memory.
		c.session.Release()
		buffer, err := c.awaitReplyBuffer(size)
		if err != nil {
			from = len(c.out.B)
			c.fail(err)
			return from
		}
		// During that wait, a failover may have moved the client's earlier writes to another host.
		admitted := c.admit(cmd, args)
		if !admitted {
			return len(c.out.B)
		}
		c.out.B = append(buffer, c.out.B...)
		c.session.Share()
	}
}

// attemptRead runs a read once, and returns the offset of its reply. If the reply did not fit, it
// writes nothing, and also returns the buffer size that the reply needs.
func (c *client) attemptRead(cmd *command.Command, args [][]byte, state readState) (from, needed int) {
	from = len(c.out.B)
	hits, misses := c.session.Hits, c.session.Misses
	c.reading, c.measureLimit, c.out.Streams = state, c.server.measureLimit(cmd), c.replyMode == replyOn
	severalKeys := cmd.UsesSeveralKeys(args) && c.session.Sharing()
	var check keyspace.ReadCheck
	if severalKeys {
		check = keyspace.BeginReadCheck(c.session)
		for key := range cmd.Keys.In(args) {
			check.Add(key)
		}
	}
	c.runner.Run(cmd, &c.out, args)
	c.reading = notReading
	if len(c.out.B) == from {
		needed = c.out.Wanted
	}
	c.out.Wanted = 0
	// Under the shared lock, a key may change or expire in the middle of a multi-key read, which then
	// mixes two points in time. If that may have happened, run it again under the exclusive lock.
	changed := check.Changed()
	overtaken := needed == 0 && severalKeys && c.session.Sharing() && (changed || c.session.ExpiredSinceNow())
	if overtaken || needed > 0 {
		c.out.Truncate(from)
		c.session.Hits, c.session.Misses = hits, misses
	}
	if overtaken && !c.session.Missed() {
		c.runExclusively(cmd, args)
	}
	c.measureLimit, c.out.Streams = 0, false
	return from, needed
}

// measureLimit returns the size up to which a read's reply may be measured without reserving
// memory, or 0 if the ordinary reply limit applies.
func (s *Server) measureLimit(cmd *command.Command) int {
	if cmd.RepliesWithString {
		return math.MaxInt / 2
	}
	if s.space.Budget().Bound() == 0 {
		return 0
	}
	return s.limits.Load().measured
}

// streamString answers GET by streaming the stored string, without copying it.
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

// awaitReplyBuffer waits for memory, and returns an empty buffer of the given capacity that is
// charged to the client.
func (c *client) awaitReplyBuffer(size int) ([]byte, error) {
	granted := c.awaitReserved(replyBuffer, min(size, int(c.server.budget.share.Load())))
	if !granted {
		return nil, wire.ErrNoBufferMemory
	}
	// Leave the event loop, because reserving this much may wait for the garbage collector.
	if c.server.isLarge(size) {
		c.session.MayWait()
	}
	if err := c.session.Reserve(size); err != nil {
		return nil, err
	}
	c.mayOverdraw = true
	c.memory.charge(replyBuffer, size)
	return make([]byte, 0, size), nil
}

// readBypassingCommandLock tries to answer a fast read without the command lock, while the lock is
// held for writes to other keys. If it returns false, it has written no reply.
func readBypassingCommandLock(c *client, cmd *command.Command, args [][]byte) (answered bool) {
	if !cmd.Has(command.Fast) || !cmd.Keys.Any() || len(args) > maxBatch || c.pubsub.Tracking.On {
		return false
	}
	ks := c.session
	bypass, possible := keyspace.BeginBypass(ks)
	if !possible || !allowsAll(bypass, cmd, args) {
		return false
	}
	from, hits, misses := len(c.out.B), ks.Hits, ks.Misses
	c.reading = firstRead
	c.runner.Run(cmd, &c.out, args)
	c.reading, c.out.Wanted = notReading, 0
	// Validate the result after the read: the keys must still be unaffected, and a multi-key read
	// must have seen a single point in time. Otherwise undo the reply and the statistics.
	twoInstants := cmd.UsesSeveralKeys(args) && ks.ExpiredSinceNow()
	if len(c.out.B) > from && !twoInstants && allowsAll(bypass, cmd, args) {
		return true
	}
	c.out.Truncate(from)
	ks.Hits, ks.Misses = hits, misses
	return false
}

func allowsAll(bypass keyspace.Bypass, cmd *command.Command, args [][]byte) bool {
	for key := range cmd.Keys.In(args) {
		if !bypass.Allows(key) {
			return false
		}
	}
	return true
}
