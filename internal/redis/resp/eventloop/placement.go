// SPDX-License-Identifier: Apache-2.0

package eventloop

// Writes are cheapest in few loops, because each loop sends the writes of its connections to other hosts in
// one batch. Long pipelines of reads and read-only scripts gain nothing from that, and are limited by the one core
// that a loop can use. A connection therefore starts in one of the ordinary loops. Once it has proved to be a
// bulk reader, it is spread over one loop for each processor, and it returns after its next write.

const (
	// bulkReads is the number of keys from which the reads of a turn outweigh its system calls.
	bulkReads = 16
	// bulkTurns is how many such turns without a write in between make a connection a bulk reader. A move
	// takes three system calls, so it must be rare for a client that alternates between reads and writes.
	bulkTurns = 8
)

// NoteTurn records how many keys the current turn has read, and whether it has left a request waiting for
// another host or a disk, as a write does.
func (c *Conn) NoteTurn(reads int64, waits bool) {
	switch {
	case waits:
		c.bulkTurns = 0
	case reads >= bulkReads:
		c.bulkTurns = min(c.bulkTurns+1, bulkTurns)
	}
}

// MoveIfDue reports whether the connection moves to another loop. If so, Turn must return without reading the
// socket, and the other loop calls Turn again. No other goroutine may be about to call Pause, Resume or Wake.
func (c *Conn) MoveIfDue() (moves bool) {
	c.moves = c.spread != (c.bulkTurns == bulkTurns)
	return c.moves
}

// move carries out what MoveIfDue has announced. The caller must not use the connection afterwards.
func (c *Conn) move() {
	group := c.loop.group
	c.loop.remove(c)
	c.moves, c.spread = false, !c.spread
	added := group.assign(c)
	if !added {
		group.running.Go(c.Handler.Dismiss)
	}
}
