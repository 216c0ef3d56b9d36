// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"net"
	"os"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/wire"
)

// How a client waits: for an item, for peers, for a load, or for the end of a pause.

var errHungUp = errors.New("the client has closed the connection")

// beginWait releases the gate and the event loop. Until endWait the client does not count as idle.
func (c *client) beginWait() {
	c.session.MayWait()
	if !c.session.Transaction().Active() { // whose commands do not wait, and may be followed by writes
		c.session.WritePermit.Leave()
	}
	c.markWaiting()
}

// markWaiting is beginWait for a client that holds neither.
func (c *client) markWaiting() {
	c.setWaiting(true)
	c.stopwatch.pause()
}

// setWaiting also keeps the count for INFO, which would otherwise visit every client.
func (c *client) setWaiting(waiting bool) {
	was := c.waiting.Swap(waiting)
	switch {
	case waiting && !was:
		c.server.waiting.Add(1)
	case was && !waiting:
		c.server.waiting.Add(-1)
	}
}

func (c *client) endWait() {
	c.lastActive.Store(c.server.uptimeSeconds.Load())
	c.setWaiting(false)
	c.stopwatch.resume()
}

// beginBlocking is beginWait for a command that CLIENT UNBLOCK can end. The context ends with that, and
// with stop. endBlocking must follow.
func (c *client) beginBlocking(ctx, stop context.Context) (context.Context, context.CancelCauseFunc) {
	c.beginWait()
	ctx, cancel := withStopCause(ctx, stop)
	c.unblock.Store(&cancel)
	return ctx, cancel
}

func (c *client) endBlocking(cancel context.CancelCauseFunc) {
	c.unblock.Store(nil)
	c.waits.blocked = true
	cancel(nil)
	c.endWait()
}

// suspend begins the wait of a blocked read, until resume is called. The context also ends after the
// timeout, unless that is 0, and when the client hangs up.
func (c *client) suspend(args [][]byte, timeout time.Duration) (_ context.Context, resume func()) {
	c.access.noteBlocked(args)
	timeout = c.restart.noteWait(c.access.blockedBy.Load(), timeout)
	ctx, cancel := c.beginBlocking(c.session.Context(), c.server.stopped)
	stopWatching := c.watchConnection(cancel)
	stopTimer := context.CancelFunc(func() {})
	if timeout > 0 {
		ctx, stopTimer = context.WithTimeout(ctx, timeout)
	}
	return ctx, func() {
		c.access.blockedBy.Store(nil)
		stopTimer()
		stopWatching()
		c.endBlocking(cancel)
	}
}

// hangUpDelay is how long a client waits for peers before its connection is watched. Nearly all such
// waits are shorter, and are spared the goroutine.
const hangUpDelay = time.Second

// awaitPeers is suspend for WAIT, which takes nothing for a client that has gone, but must not keep its place.
func (c *client) awaitPeers(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := c.beginBlocking(ctx, c.server.waitsEnded)
	if ctx.Err() != nil { // as in a transaction
		return ctx, func() { c.endBlocking(cancel) }
	}
	stopWatching := make(chan func(), 1)
	delay := time.AfterFunc(hangUpDelay, func() { stopWatching <- c.watchConnection(cancel) })
	return ctx, func() {
		inTime := delay.Stop()
		if !inTime {
			(<-stopWatching)()
		}
		c.endBlocking(cancel)
	}
}

// answerUnblocked answers a blocked read after its context has ended.
func (c *client) answerUnblocked(cause error) {
	switch _, isReply := cause.(wire.Error); {
	case cause == errHungUp, cause == errStopping: // the stop also interrupts the read that watches the connection
		c.postponeWait()
		c.closing = true
	case isReply: // of CLIENT UNBLOCK, or of a new ACL rule
		c.fail(cause)
	default:
		c.out.NullArray()
	}
}

// withoutLock calls wait without the client's lock, so that messages and invalidations are pushed meanwhile.
// wait must use nothing that the lock guards.
func (c *client) withoutLock(wait func()) {
	inTurn := c.pushes.setInTurn(false)
	defer c.pushes.setInTurn(inTurn)
	c.mu.Unlock()
	defer c.mu.Lock()
	wait()
}

// awaitLocalRead is awaitItem on this member. After moved it has not answered: there is another primary.
func (c *client) awaitLocalRead(w *keyspace.Waiter, args [][]byte) (moved bool) {
	ctx, resume := c.suspend(args, w.Timeout)
	ctx, release := withTermOf(ctx, w)
	var served bool
	c.withoutLock(func() { served = w.Wait(ctx) })
	cause := context.Cause(ctx)
	release()
	resume()
	switch {
	case served && w.Missed():
		return true
	case served:
		c.answerServed(w)
	case cause == errTermEnded:
		return true
	default:
		c.answerUnblocked(cause)
	}
	return false
}

func (c *client) answerServed(w *keyspace.Waiter) {
	reply, err := c.session.Resume(w)
	switch err {
	case nil:
		c.out.B = append(c.out.B, reply...)
	case wire.ErrNoRoom:
		c.repeatRead(w)
	default:
		c.fail(err)
	}
}

// repeatRead answers a blocked read that has a large reply.
func (c *client) repeatRead(w *keyspace.Waiter) {
	granted := c.awaitReserved(replyBuffer, len(c.out.B)+w.Wanted())
	if !granted {
		c.fail(wire.ErrNoRoom)
		return
	}
	from := len(c.out.B)
	c.out.B = slices.Grow(c.out.B, w.Wanted())
	answered, err := w.Repeat(c.session, &c.out)
	if err != nil {
		c.out.Truncate(from)
		c.fail(err)
	} else if !answered {
		c.out.NullArray()
	}
}

// maxEarly bounds what is read from a blocked client.
const maxEarly = 1 << 20

// readEarly reads into early until that is full or the connection fails.
func (c *client) readEarly() error {
	for c.early.Len() < maxEarly {
		c.early.Grow(bytes.MinRead)
		c.memory.charge(earlyBuffer, c.early.Cap())
		room := c.early.AvailableBuffer()
		n, err := c.conn.Read(room[:min(cap(room), maxEarly-c.early.Len())])
		c.early.Write(room[:n])
		if err != nil {
			return err
		}
	}
	return nil
}

// watchConnection reads until stop is called, to notice a client that goes away: an item that
// was taken for it would be lost. Requests that arrive meanwhile are kept in early.
func (c *client) watchConnection(cancel context.CancelCauseFunc) (stop func()) {
	var reading sync.WaitGroup
	connected, hangUp := context.WithCancel(c.session.Context())
	c.connected = connected
	reading.Go(func() {
		for again := true; again; again = connected.Err() == nil {
			err := c.readEarly()
			if err == nil {
				return
			}
			c.hungUp = !errors.Is(err, os.ErrDeadlineExceeded)
			cancel(errHungUp)
			if c.hungUp {
				hangUp()
			}
			c.conn.SetReadDeadline(time.Time{}) // a stop of the server interrupts the read, but still waits for a command
		}
	})
	return func() {
		hangUp()
		c.conn.SetReadDeadline(longAgo)
		reading.Wait()
		c.connected = nil
		c.conn.SetReadDeadline(time.Time{})
	}
}

// watchForHangUp returns a context that ends when the client hangs up. Its command has waited, so it may be gone already.
func (c *client) watchForHangUp() (_ context.Context, stop func()) {
	if c.connected != nil { // as for a pop that polls
		return c.connected, func() {}
	}
	c.hungUp = c.hungUp || hasHungUp(c.conn)
	if c.hungUp {
		gone, cancel := context.WithCancel(context.Background())
		cancel()
		return gone, cancel
	}
	stop = c.watchConnection(func(error) {})
	sleep.For(c.connected, 5*time.Millisecond) // on other systems than Linux, only a read shows the end
	return c.connected, stop
}

// hasHungUp reports whether a client is known to have closed its connection. It reads nothing.
func hasHungUp(conn net.Conn) bool {
	switch known := conn.(type) {
	case *tls.Conn:
		return hasHungUp(known.NetConn())
	case interface{ HungUp() bool }: // as on a network in memory
		return known.HungUp()
	}
	return rawsock.HungUp(conn)
}
