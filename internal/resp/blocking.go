// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"io"
	"slices"
	"sync"
	"time"

	"lateral/internal/collection"
	"lateral/internal/resp/wire"
)

// A client that writes to a key carries out the reads that wait for it, the oldest first, before
// its own next command, as in Redis. After a write by a peer one of the blocked clients does.

// readOrBlock tries the keys in turn, and else registers the read, for which the client waits
// when it has released the gate. It returns false if the command has to answer with null: it
// does not block, or is part of a transaction or a script.
func (c *client) readOrBlock(r blockingRead) bool {
	if c.onlyParses(r) {
		return true
	}
	for _, key := range r.keys {
		if r.try(c, key) {
			return true
		}
	}
	return c.block(r)
}

func (c *client) block(r blockingRead) bool {
	if !r.blocks || c.execing {
		return false
	}
	if c.f.executor != nil {
		c.f.executor.block(r)
		return true
	}
	w := &waiter{blockingRead: r, served: make(chan struct{}),
		agent: &client{f: c.f, ctx: c.ctx, db: c.db, caller: c.caller, written: c.written, out: wire.Writer{RESP3: c.out.RESP3, Failed: c.out.Failed}}}
	for _, key := range r.keys {
		p := c.at(key).keep()
		if err := c.f.followWrites(p.r); err != nil {
			c.fail(err)
			return true
		}
		w.places, w.regions = append(w.places, p), addRegions(w.regions, p.r)
	}
	if r.destination != nil {
		w.regions = addRegions(w.regions, c.at(r.destination).r)
	}
	c.waiter = w
	c.f.waiters.add(w)
	return true
}

// followWrites lets blocked reads learn of the writes of peers and other APIs to a region.
func (f *Front) followWrites(r *region) error {
	if r.memory == nil {
		return f.watchers.listen()
	}
	r.followed.Do(func() {
		r.memory.OnWrite(func(key string) {
			f.waiters.written(place{r, key})
			f.waiters.wakeIfDue()
		})
	})
	return nil
}

// serveWaiters carries out the blocked reads of keys that were written.
func (c *client) serveWaiters() {
	c.lock()
	defer c.f.gate.Unlock()
	for {
		p, queue, ok := c.f.waiters.next()
		if !ok {
			return
		}
		for _, w := range queue {
			if slices.ContainsFunc(w.regions, (*region).unloaded) { // the item may have been taken elsewhere
				c.f.waiters.postponed.Store(true)
				continue
			}
			w.agent.now = p.r.Now()
			e, found := w.agent.get(p)
			if !found {
				break
			}
			if collection.KindOf(&e.Value) == w.kind && w.try(w.agent, w.keys[slices.Index(w.places, p)]) {
				c.f.waiters.remove(w)
				close(w.served)
			}
		}
	}
}

var errHungUp = errors.New("the client has closed the connection")

// awaitRead blocks until the registered read is served or given up, and answers it.
func (c *client) awaitRead() {
	w := c.waiter
	c.waiter = nil
	ctx, done := c.blocking(c.ctx)
	defer done()
	if w.timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.timeout)
		defer cancel()
	}
	hungUp, stop := c.watchConnection()
	defer stop()
	var why error
	for why == nil && !closed(w.served) {
		woken := false
		c.mu.Unlock() // invalidations are pushed meanwhile
		select {
		case <-w.served:
		case <-c.f.waiters.wake:
			woken = true
		case <-hungUp:
			why = errHungUp
		case <-ctx.Done():
			why = context.Cause(ctx)
		}
		if woken {
			c.serveWaiters()
		}
		c.mu.Lock()
	}
	switch {
	case why == nil || !c.giveUp(w):
		c.out.B = append(c.out.B, w.agent.out.B...)
		c.wrote, c.written, c.changed = w.agent.wrote, w.agent.written, append(c.changed, w.agent.changed...)
	case why == errHungUp, why == errStopping:
		c.ending = true
	case why == errUnblocked:
		c.out.Error("UNBLOCKED client unblocked via CLIENT UNBLOCK")
	default:
		c.out.NullArray()
	}
}

// giveUp withdraws a read, unless it has just been served.
func (c *client) giveUp(w *waiter) bool {
	c.enter()
	defer c.exit()
	if closed(w.served) {
		return false
	}
	c.f.waiters.remove(w)
	return true
}

func closed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// maxEarly bounds what is read from a blocked client.
const maxEarly = 1 << 20

// watchConnection reads until stop is called, to notice a client that goes away: an item that
// was taken for it would be lost. Requests that arrive meanwhile are kept in early.
func (c *client) watchConnection() (hungUp <-chan struct{}, stop func()) {
	failed := make(chan struct{})
	var reading sync.WaitGroup
	reading.Go(func() {
		if _, err := io.CopyN(&c.early, c.conn, int64(maxEarly-c.early.Len())); err != nil {
			close(failed)
		}
	})
	return failed, func() {
		c.conn.SetReadDeadline(longAgo)
		reading.Wait()
		c.conn.SetReadDeadline(time.Time{})
	}
}
