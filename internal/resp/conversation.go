// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"io"
	"net"
	"strings"

	"lateral/internal/collection"
	"lateral/internal/netconn"
	"lateral/internal/resp/wire"
)

// unheard carries out a request and drops the answer if CLIENT REPLY says so. Confirmations of
// subscriptions are sent all the same, as Redis does.
func (c *client) unheard(args [][]byte) {
	from := len(c.out.B)
	if c.silence == skips {
		c.silence = skipping
	}
	c.request(args)
	cmd := c.f.table.lookup(args[0])
	if c.silence != speaks && (cmd == nil || !strings.HasSuffix(cmd.name, "SUBSCRIBE")) {
		c.out.B = c.out.B[:from]
	}
	if c.silence == skipping {
		c.silence = speaks
	}
}

// flush writes the answers.
func (c *client) flush() bool {
	c.exit()
	c.tally.flush(&c.f.count, c.in.Arrived)
	for _, r := range c.changed {
		c.f.watchers.settle(r)
	}
	c.changed = c.changed[:0]
	if len(c.out.B) == 0 {
		return true
	}
	large := cap(c.out.B) > keptRoom
	ok := c.write(c.out.B, large)
	if c.out.B = c.out.B[:0]; large {
		c.out.B = nil
	}
	return ok
}

func newClient(ctx context.Context, f *Front, id uint64, conn net.Conn) *client {
	sock := f.grip(conn)
	if sock != nil {
		conn = sock
	}
	c := &client{f: f, id: id, conn: conn, sock: sock, from: netconn.RemoteIP(conn), db: f.databases()[0], authed: f.c.Door == nil, born: f.second.Load(), caller: f.nonce<<32 | id}
	c.ctx, c.cancel = context.WithCancel(ctx)
	c.active.Store(c.born)
	c.mark(c.authed)
	c.out.Failed = f.failed
	c.pushes.init(c)
	c.output.init(c, conn)
	return c
}

// grip prepares a connection for an event loop. It returns nil if the connection is not a
// plain socket, or if most requests would block because of the region's settings.
func (f *Front) grip(conn net.Conn) *sock {
	if r := f.databases()[0].base; r.acks || r.waits || r.asks {
		return nil
	}
	return grip(conn)
}

func (f *Front) leave(c *client) {
	f.mu.Lock()
	delete(f.clients, c.id)
	f.unauthenticated.Remove(c)
	f.mu.Unlock()
	f.subs.leave(c)
	f.tracking.leave(c)
	if c.sock != nil {
		c.sock.release()
	}
}

// flushAt is how many bytes of answers are collected before they are written, even if more
// requests are pending.
const flushAt = 64 << 10

// keptRoom is the maximum capacity of an answer buffer that is kept between requests.
const keptRoom = 256 << 10

// end cleans up after the connection has ended or is to end. The goroutine that serves the
// client calls it.
func (c *client) end() {
	if c.f.stopping() {
		c.linger()
	}
	c.disconnect()
}

// disconnect is end without a wait for the client.
func (c *client) disconnect() {
	c.conn.Close()
	c.pushes.close()
	c.output.drain() // fails at once
	c.cancel()
}

// converse reads requests and answers them until the connection ends.
func (c *client) converse() {
	defer c.interruptAtStop()()
	for !c.f.stopping() {
		var from io.Reader = c.conn
		if c.early.Len() > 0 {
			from = &c.early
		}
		if err := c.in.Fill(from); err != nil {
			if errors.Is(err, io.EOF) { // the client may have closed only its sending side
				c.output.drain()
			}
			return
		}
		c.mu.Lock()
		ok := c.turn()
		c.mu.Unlock()
		if !ok {
			return
		}
	}
}

// turn carries out the requests that have been read and writes the answers. It returns false
// when the connection is to be closed.
func (c *client) turn() bool {
	c.active.Store(c.f.second.Load())
	return c.pushes.send() && c.answer()
}

// answer carries out all requests that have arrived. It returns false when the connection is
// to be closed.
func (c *client) answer() bool {
	for more := true; more && !c.ending; {
		var err error
		more, err = c.ahead()
		for c.pending = c.batch; len(c.pending) > 0; c.pending = c.pending[1:] {
			switch args := c.pending[0]; {
			case len(args) == 0:
			case c.silence != speaks:
				c.unheard(args)
			default:
				c.request(args)
			}
			if len(c.out.B) >= flushAt && !c.flush() {
				return false
			}
			if c.ending {
				break
			}
			if c.f.overdue.Load() {
				c.sendForwarded()
				c.ending = true
				break
			}
		}
		c.pending, c.popped[0] = nil, nil
		if more || err != nil || !c.leavesToLoop() {
			c.sendForwarded()
		}
		if c.loop != nil {
			c.loop.tellMany()
		}
		if err != nil && !c.ending {
			c.f.count.protocol.Add(1)
			c.out.Error("ERR Protocol error" + strings.TrimPrefix(err.Error(), wire.ErrProtocol.Error()))
			c.ending = true
		}
	}
	if c.in.Large() { // nothing may refer to its buffer any longer, which is reused
		c.batch, c.keys = nil, nil
	}
	if !c.flush() {
		return false
	}
	if c.ending && !c.output.empty() && !c.f.stopping() { // at the stop, end delivers it
		c.mayWait()
		c.output.drain()
	}
	return !c.ending
}

// ahead reads a batch of requests that have arrived, and prefetches the keys of those that
// look one up. more is false if there are no others.
func (c *client) ahead() (more bool, err error) {
	c.batch = c.batch[:0]
	c.keys, c.repeated, c.load.checked = c.keys[:0], nil, nil
	for len(c.batch) < maxBatch {
		args, ok, err := c.in.Next()
		if err != nil || !ok {
			c.warm()
			return false, err
		}
		c.batch = append(c.batch, args)
		if c.in.Unauthenticated {
			break // the next request may be read with other limits
		}
		if len(args) > 1 {
			if cmd := c.lookup(args[0]); cmd != nil && cmd.first == 1 {
				if p := c.at(args[1]); p.r == c.db.base && (cmd.flags&oneEdit == 0 || len(c.keys) == 0 || c.keys[len(c.keys)-1] != p.name) {
					c.keys = append(c.keys, p.name)
				}
			}
		}
	}
	c.warm()
	return true, nil
}

func (c *client) warm() {
	if len(c.keys) > 1 {
		c.db.base.Warm(c.keys)
	}
}

// maxBatch is how many requests are read before the first is carried out.
const maxBatch = collection.WarmAtOnce
