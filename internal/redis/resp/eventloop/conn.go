// SPDX-License-Identifier: Apache-2.0

package eventloop

// A Handler serves one connection.
type Handler interface {
	// Turn is called on the loop's goroutine when the socket is readable, and after Wake. It must
	// not block unless it has called Detach.
	Turn()
	// Dismiss is called, outside the loop's goroutine, when the connection has left its loop
	// because of Conn.Dismiss or because the loop has stopped.
	Dismiss()
}

// A Conn is a socket in a loop. Except for Pause, Resume and Wake, its methods may be called only
// during a Turn. After Detach, Remove or Dismiss, only Rejoin may be called.
type Conn struct {
	// FD must stay open until the Conn has left its loop.
	FD      int
	Handler Handler

	loop     *loop // set by Group.Add
	detached bool  // the goroutine of the current Turn no longer runs the loop
	rejoins  bool  // Rejoin was called during the current Turn

	// See placement.go.
	bulkTurns int  // the turns with many reads since the last write, up to the constant of the same name
	spread    bool // the connection was assigned to its loop as a bulk reader
	moves     bool // MoveIfDue has returned true during the current Turn
}

// LoopNumber returns the number of the loop that has started the current Turn, counted from 0.
func (c *Conn) LoopNumber() int { return c.loop.number }

// Detach takes the connection out of its loop, and starts a new goroutine to continue the loop. The
// calling goroutine may then block; it serves only this connection until Turn returns.
func (c *Conn) Detach() {
	l := c.loop
	// flush first, because the caller may be about to wait for a reply to buffered data
	l.flush()
	l.remove(c)
	c.detached = true
	l.start()
}

// Rejoin may be called after Detach. When Turn returns, the connection is added to a loop again, or
// is dismissed if the loops have stopped.
func (c *Conn) Rejoin() { c.rejoins = true }

func (c *Conn) endDetachedTurn() {
	if !c.rejoins {
		return
	}
	c.detached, c.rejoins = false, false
	added := c.loop.group.Add(c)
	if !added {
		c.Handler.Dismiss()
	}
}

// Remove takes the connection out of its loop.
func (c *Conn) Remove() { c.loop.remove(c) }

// Dismiss takes the connection out of its loop, and calls Handler.Dismiss in a new goroutine.
func (c *Conn) Dismiss() {
	c.loop.remove(c)
	c.loop.group.running.Go(c.Handler.Dismiss)
}

// Pause stops calling the connection's Handler until Resume or Wake. If the socket is closed, there
// may be one more call.
func (c *Conn) Pause() { c.loop.poller.modify(c.FD, never) }

// Resume restores the default: Handler.Turn is called whenever the socket is readable.
func (c *Conn) Resume() { c.loop.poller.modify(c.FD, readable) }

// Wake makes the loop call Handler.Turn even without new input. Until Resume, it is called whenever
// the socket is writable or readable.
func (c *Conn) Wake() { c.loop.poller.modify(c.FD, readableOrWritable) }

// Defer records one write that f has buffered. The loop flushes f soon, together with the writes of
// other turns.
func (c *Conn) Defer(f Flusher) { c.loop.writes.add(f) }

// FlushAfterPoll makes the loop flush f once it has served the connections that are currently
// ready.
func (c *Conn) FlushAfterPoll(f Flusher) { c.loop.requests.add(f) }

// Flush immediately flushes everything that the loop has deferred.
func (c *Conn) Flush() { c.loop.flush() }

// FlushIfMany flushes the loop if at least maxBatchWrites writes are buffered. A long turn should
// call it periodically.
func (c *Conn) FlushIfMany() {
	if c.loop.writes.count >= maxBatchWrites {
		c.loop.flush()
	}
}

// An interest says for which events the poller reports a socket.
type interest uint8

const (
	readable interest = iota
	readableOrWritable
	never
)
