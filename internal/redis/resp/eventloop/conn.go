// SPDX-License-Identifier: Apache-2.0

package eventloop

// A Handler serves one connection.
type Handler interface {
	// Turn is called in the loop's goroutine when the socket can be read, and after Wake. It must not
	// block unless it has called Detach.
	Turn()
	// Dismiss is called, in a goroutine of its own, when the connection has left its loop by
	// Conn.Dismiss or because the loop has ended.
	Dismiss()
}

// A Conn is a socket in a loop. Except for Pause, Resume and Wake, its methods may be called only
// within a Turn, and none but Rejoin after Detach, Remove or Dismiss.
type Conn struct {
	// FD must stay open until the Conn has left its loop.
	FD      int
	Handler Handler

	loop     *loop // set by Group.Add
	detached bool  // the goroutine of the current Turn is not the loop's any more
	rejoins  bool  // see Rejoin
}

// Detach has another goroutine continue the loop. The caller's stays with the connection, until Turn
// returns.
func (c *Conn) Detach() {
	l := c.loop
	l.flush() // the caller may be about to wait for what it has held back
	l.remove(c)
	c.detached = true
	l.start()
}

// Rejoin follows Detach. When Turn returns, the connection goes to a loop again, or is dismissed if they have ended.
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

// Dismiss takes the connection out of its loop, and has Handler.Dismiss called.
func (c *Conn) Dismiss() {
	c.loop.remove(c)
	c.loop.group.running.Go(c.Handler.Dismiss)
}

// Pause stops the turns, but for at most one if the socket is closed.
func (c *Conn) Pause() { c.loop.poller.modify(c.FD, never) }

// Resume gives the connection a turn whenever it can be read, as at first.
func (c *Conn) Resume() { c.loop.poller.modify(c.FD, readable) }

// Wake gives the connection turns as soon as it can be written to, until Resume.
func (c *Conn) Wake() { c.loop.poller.modify(c.FD, readableOrWritable) }

// Defer records one write that f holds back. f is flushed soon, together with those of other turns.
func (c *Conn) Defer(f Flusher) { c.loop.writes.add(f) }

// FlushAfterPoll has f flushed when all connections that are ready now have had their turn.
func (c *Conn) FlushAfterPoll(f Flusher) { c.loop.requests.add(f) }

// Flush flushes all that the loop holds back.
func (c *Conn) Flush() { c.loop.flush() }

// FlushIfMany is Flush if many writes are held back. A long turn calls it now and then.
func (c *Conn) FlushIfMany() {
	if c.loop.writes.count >= maxBatchWrites {
		c.loop.flush()
	}
}

// An interest says when a socket is reported.
type interest uint8

const (
	readable interest = iota
	readableOrWritable
	never
)
