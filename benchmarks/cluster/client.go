// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"cmp"
	"encoding/base64"
	"fmt"
	"math/rand/v2"
	"net"
	"strconv"
	"sync"
	"time"

	"lateral/internal/transfer/respclient"
)

// noise is the source of values, which Redis must not be able to compress.
var noise = func() string {
	b := make([]byte, 64<<10)
	rand.NewChaCha8([32]byte{}).Read(b)
	return base64.StdEncoding.EncodeToString(b)
}()

const valueSize = 100

func value(i int) string { return noise[i%(len(noise)-valueSize):][:valueSize] }

// A client queues requests, and sends them when a reply is wanted. After an error its methods do nothing.
// It allocates little, because it shares the cores with what it measures.
type client struct {
	id      int
	addr    string
	waits   bool // for the replica, after a write
	conn    net.Conn
	replies *respclient.Reader
	out     []byte
	err     error
	job     string // the one that it holds as a worker
}

func dial(addr string) *client {
	c := &client{addr: addr, replies: respclient.NewReader(nil)}
	c.reconnect()
	return c
}

func (c *client) reconnect() {
	c.close()
	if c.err != nil {
		return
	}
	dialer := net.Dialer{KeepAlive: -1}
	c.conn, c.err = dialer.Dial("tcp", c.addr)
	if c.err == nil {
		c.replies.Reset(c.conn)
		c.err = c.conn.SetDeadline(time.Now().Add(2 * patience))
	}
}

func (c *client) close() {
	if c.conn != nil {
		c.conn.Close()
	}
}

func (c *client) send(words ...string) *client {
	c.header('*', len(words))
	for _, word := range words {
		c.header('$', len(word))
		c.out = append(append(c.out, word...), "\r\n"...)
	}
	return c
}

func (c *client) header(kind byte, n int) {
	c.out = append(strconv.AppendInt(append(c.out, kind), int64(n), 10), "\r\n"...)
}

func (c *client) flush() {
	if c.err == nil && len(c.out) > 0 {
		_, c.err = c.conn.Write(c.out)
	}
	c.out = c.out[:0]
}

// expect reads a line for each prefix.
func (c *client) expect(prefixes ...string) {
	c.flush()
	for _, prefix := range prefixes {
		if c.err != nil {
			return
		}
		var line []byte
		line, c.err = c.replies.ReadSlice('\n')
		if len(line) < len(prefix) || string(line[:len(prefix)]) != prefix {
			c.fail("the reply is %q, and should begin with %q", line, prefix)
		}
	}
}

func (c *client) expectValue(v string) { c.expect("$100\r", v) }

func (c *client) reply() (r respclient.Reply) {
	c.flush()
	if c.err == nil {
		r, c.err = c.replies.Reply()
	}
	c.err = cmp.Or(c.err, r.Err())
	return r
}

func (c *client) fail(format string, args ...any) {
	if c.err == nil {
		c.err = fmt.Errorf(format, args...)
	}
}

// together runs a function for each client, and returns the first error.
func together(clients []*client, f func(*client)) (err error) {
	var running sync.WaitGroup
	for _, c := range clients {
		running.Go(func() { f(c) })
	}
	running.Wait()
	for _, c := range clients {
		err = cmp.Or(err, c.err)
	}
	return err
}

func dialMany(addr string, n int) (clients []*client) {
	for id := range n {
		c := dial(addr)
		c.id = id
		clients = append(clients, c)
	}
	return clients
}

func closeAll(clients []*client) {
	for _, c := range clients {
		c.close()
	}
}
