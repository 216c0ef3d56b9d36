// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"time"

	"lateral/internal/resp/wire"
)

// A silence is the state of CLIENT REPLY: whether the client gets answers.
type silence byte

const (
	speaks   silence = iota
	silent           // REPLY OFF
	skips            // REPLY SKIP: the next request is not answered
	skipping         // that request is being carried out
)

// reply is CLIENT REPLY ON|OFF|SKIP.
func (c *client) reply(how []byte) {
	switch {
	case c.execing:
		c.out.Error("ERR CLIENT REPLY is not possible within a transaction: each of its commands has an answer")
	case isWord(how, "on"):
		c.silence = speaks
		c.out.OK()
	case isWord(how, "off"):
		c.silence = silent
	case isWord(how, "skip") && c.silence == silent:
	case isWord(how, "skip"):
		c.silence = skips
	default:
		c.out.Error(errSyntax)
	}
}

// A pause suspends the clients of this node (CLIENT PAUSE). Each command checks it; no
// goroutine runs for it.
type pause struct {
	until  time.Time
	writes bool          // only commands that write
	over   chan struct{} // closed when the pause has been ended or replaced by another
}

// pause is CLIENT PAUSE milliseconds [WRITE|ALL]. If a pause is in force, the later end
// counts, and ALL wins over WRITE.
func (c *client) pause(args [][]byte) {
	ms, bad := timeout(args[2])
	next := &pause{over: make(chan struct{})}
	switch {
	case len(args) == 4 && isWord(args[3], "write"):
		next.writes = true
	case len(args) == 4 && !isWord(args[3], "all"):
		bad = "ERR CLIENT PAUSE mode must be WRITE or ALL"
	}
	if bad != "" {
		c.out.Error(bad)
		return
	}
	end := time.Now().Add(ms)
	for {
		last := c.f.paused.Load()
		if next.until = end; last != nil {
			if last.until.After(end) {
				next.until = last.until
			}
			next.writes = next.writes && last.writes
		}
		if c.f.paused.CompareAndSwap(last, next) {
			last.end()
			break
		}
	}
	c.out.OK()
}

func (c *client) unpause() {
	c.f.paused.Swap(nil).end()
	c.out.OK()
}

// end wakes all clients that wait for the pause to end.
func (p *pause) end() {
	if p != nil {
		close(p.over)
	}
}

// stops reports whether a request has to wait. CLIENT never has to, so that a pause can be
// ended.
func (p *pause) stops(c *client, cmd *command) bool {
	if !p.writes {
		return cmd.name != "CLIENT"
	}
	if cmd.name == "EXEC" {
		for _, q := range c.tx.queued {
			if q.cmd.changes() {
				return true
			}
		}
	}
	return cmd.changes()
}

// stand blocks until the pause has ended. It returns false if the Front stops first: the
// connection then ends without the command.
func (c *client) stand(cmd *command) bool {
	c.waits.Store(true)
	defer c.used()
	for p := c.f.paused.Load(); p != nil && p.stops(c, cmd); p = c.f.paused.Load() {
		c.mayWait()
		left := time.Until(p.until)
		if left <= 0 {
			if c.f.paused.CompareAndSwap(p, nil) {
				p.end()
			}
			continue
		}
		t := time.NewTimer(left)
		select {
		case <-t.C:
		case <-p.over:
		case <-c.f.stopped.Done():
			t.Stop()
			c.sendForwarded()
			c.ending = true
			return false
		}
		t.Stop()
	}
	return true
}

// used marks the client as active, so that the time it was blocked does not count as idle.
func (c *client) used() {
	c.active.Store(c.f.second.Load())
	c.waits.Store(false)
}

var errUnblocked = errors.New("CLIENT UNBLOCK")

// blocking lets CLIENT UNBLOCK and the stop end what the client waits for, until done is called.
func (c *client) blocking(ctx context.Context) (_ context.Context, done func()) {
	c.mayWait()
	ctx, cancel := c.untilStop(ctx)
	c.blocked.Store(&cancel)
	c.waits.Store(true)
	return ctx, func() { c.blocked.Store(nil); cancel(nil); c.used() }
}

// unblock is CLIENT UNBLOCK id [TIMEOUT|ERROR].
func (c *client) unblock(args [][]byte) {
	why := context.Canceled
	switch {
	case len(args) == 4 && isWord(args[3], "error"):
		why = errUnblocked
	case len(args) == 4 && !isWord(args[3], "timeout"):
		c.out.Error("ERR CLIENT UNBLOCK reason should be TIMEOUT or ERROR")
		return
	}
	id, ok := wire.ParseInt(args[2])
	if !ok {
		c.out.Error(errInteger)
		return
	}
	done := false
	if o := c.f.client(uint64(id)); o != nil {
		if cancel := o.blocked.Swap(nil); cancel != nil {
			(*cancel)(why)
			done = true
		}
	}
	c.out.IntOf(done)
}
