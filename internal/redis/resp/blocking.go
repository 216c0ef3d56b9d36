// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"bytes"
	"context"
	"errors"
	"os"
	"runtime"
	"slices"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/host"
	"lateral/internal/redis/wire"
)

// This file implements the waits of a client: for an item (as in BLPOP), for peers, for a region to
// load, or for the end of a pause.

var errHungUp = errors.New("the client has closed the connection")

// beginWait prepares the client to block: it releases the command lock, the event loop and the
// write permit. Until endWait, the client does not count as idle.
func (c *client) beginWait() {
	c.session.MayWait()
	// A transaction keeps the write permit, because its commands do not really wait and more writes
	// may follow.
	if !c.session.Transaction().Active() {
		c.session.WritePermit.Release()
	}
	c.markWaiting()
}

// markWaiting marks the client as waiting and pauses its stopwatch, until endWait. It releases no
// locks.
func (c *client) markWaiting() {
	c.setWaiting(true)
	c.stopwatch.pause()
}

// setWaiting sets the client's waiting flag. It also maintains the server's count, so that INFO
// need not visit every client.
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

// beginBlocking starts a wait that CLIENT UNBLOCK can interrupt. The returned context is cancelled
// by CLIENT UNBLOCK, or when ctx or stop is done. The caller must call endBlocking.
func (c *client) beginBlocking(ctx, stop context.Context) (context.Context, context.CancelCauseFunc) {
	c.beginWait()
	ctx, cancel := host.WithStopCause(ctx, stop)
	c.blocksOnDatabase.Store(c.session.Database().Regions.AnyOrdered())
	c.unblock.Store(&cancel)
	return ctx, cancel
}

func (c *client) endBlocking(cancel context.CancelCauseFunc) {
	c.unblock.Store(nil)
	c.waits.blocked = true
	cancel(nil)
	c.endWait()
}

// flushBeforeItem sends the earlier replies before a read such as BLPOP blocks. They may have to wait
// for a commit, and that time counts towards the read's timeout.
func (c *client) flushBeforeItem(w *keyspace.Waiter) {
	began := time.Now()
	c.flushBeforeWait()
	if w.Timeout > 0 {
		w.Timeout = max(w.Timeout-time.Since(began), 1)
	}
}

// suspend starts the wait of a blocking read such as BLPOP; the caller must call resume afterwards.
// The context is cancelled after the timeout (unless it is 0), by CLIENT UNBLOCK, at shutdown, or
// when the client disconnects.
func (c *client) suspend(args [][]byte, timeout time.Duration) (_ context.Context, resume func()) {
	c.access.noteBlocked(args)
	timeout = c.restart.noteWait(c.access.blockedBy.Load(), timeout)
	ctx, cancel := c.beginBlocking(c.session.Context(), c.server.host.Stopped)
	c.access.unblockIfDenied() // The rules may have changed since the request was checked.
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

// hangUpDelay is how long a client waits for peers before a goroutine starts watching for its
// disconnection. Nearly all waits are shorter, and so need no goroutine.
const hangUpDelay = time.Second

// awaitPeers starts the wait of a WAIT command; the caller must call done afterwards. WAIT pops
// nothing, so a disconnection need not be noticed at once, but a disconnected client must not keep
// its connection slot.
func (c *client) awaitPeers(ctx context.Context) (_ context.Context, done func()) {
	ctx, cancel := c.beginBlocking(ctx, c.server.waitsEnded)
	// There will be no wait, for example in a transaction, so do not watch the connection.
	if ctx.Err() != nil {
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

// answerUnblocked answers a blocking read whose wait was cancelled with the given cause. After a
// disconnection or at shutdown, it marks the connection for closing instead.
func (c *client) answerUnblocked(cause error) {
	switch _, isReply := cause.(wire.Error); {
	// Shutdown also interrupts the read that watches the connection, so it can appear as errHungUp.
	case cause == errHungUp, cause == host.ErrStopping:
		c.postponeWait()
		c.closing = true
	case isReply: // an error from CLIENT UNBLOCK, or from a changed ACL rule
		c.fail(cause)
	default:
		c.out.NullArray()
	}
}

// withoutLock calls the given function with c.mu released, so that messages and invalidations can
// be pushed in the meantime. The function must not use anything that c.mu guards.
func (c *client) withoutLock(wait func()) {
	inTurn := c.pubsub.Pushes.SetInTurn(false)
	defer c.pubsub.Pushes.SetInTurn(inTurn)
	c.mu.Unlock()
	defer c.mu.Lock()
	wait()
}

// awaitLocalRead waits on this host until a blocking read is served or cancelled, and answers it.
// If moved is true, it has written no reply, and the caller must send the read to the current
// primary.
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
	case served && w.ClientGone():
		c.hungUp = true
		c.answerUnblocked(errHungUp)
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
	case wire.ErrNoBufferMemory:
		c.repeatRead(w)
	default:
		c.fail(err)
	}
}

// repeatRead answers a blocking read whose reply was too large to be built by the client that
// unblocked it. It reserves a buffer and runs the read again.
func (c *client) repeatRead(w *keyspace.Waiter) {
	granted := c.awaitReserved(replyBuffer, len(c.out.B)+w.Wanted())
	if !granted {
		c.fail(wire.ErrNoBufferMemory)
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

// maxEarly limits the bytes of pipelined requests that are buffered while a client is blocked.
const maxEarly = 1 << 20

// readEarly reads from the connection into c.early until maxEarly is reached or the read fails.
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

// watchConnection reads from the connection in the background until stop is called, and calls
// cancel if the client disconnects. An item popped for a disconnected client would be lost.
// Requests that arrive in the meantime are kept in c.early.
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
			// Shutdown interrupts the read with a deadline, but the client's command may still be
			// running. Clear the deadline and keep watching.
			c.conn.SetReadDeadline(time.Time{})
		}
	})
	return func() {
		hangUp()
		// Interrupt the background read, and wait for its goroutine.
		c.conn.SetReadDeadline(longAgo)
		reading.Wait()
		c.connected = nil
		c.conn.SetReadDeadline(time.Time{})
	}
}

// watchForHangUp returns a context that is cancelled when the client disconnects. It also detects a
// client that has already disconnected, because the caller's command has been waiting for a while.
func (c *client) watchForHangUp() (_ context.Context, stop func()) {
	if c.connected != nil { // The connection is already watched, for example by a polling pop.
		return c.connected, func() {}
	}
	c.hungUp = c.hungUp || rawsock.HungUp(c.conn)
	if c.hungUp {
		gone, cancel := context.WithCancel(context.Background())
		cancel()
		return gone, cancel
	}
	stop = c.watchConnection(func(error) {})
	// Outside Linux, only a read detects the disconnection, so give it a moment.
	if runtime.GOOS != "linux" {
		sleep.For(c.connected, 5*time.Millisecond)
	}
	return c.connected, stop
}
