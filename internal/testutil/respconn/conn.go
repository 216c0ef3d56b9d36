// SPDX-License-Identifier: Apache-2.0

// Package respconn is the Redis client of the tests. It speaks RESP2 and RESP3 on any connection,
// repeats nothing, and returns replies as text (Reply.String).
//
// It shares no code with the server or with package respclient, so that a fault in their encoding
// cannot cancel itself out.
package respconn

import (
	"bufio"
	"io"
	"net"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"
)

// maxWait bounds the wait for a reply. Only a failing test waits that long.
const maxWait = time.Minute

// A Conn ends its test if the connection fails, except in the methods whose names begin with Try.
type Conn struct {
	net.Conn
	T  testing.TB
	In *bufio.Reader

	renewsDeadline atomic.Bool // each write moves the deadline
}

// New returns a client on a connection, which is closed when the test ends.
func New(t testing.TB, conn net.Conn) *Conn {
	t.Cleanup(func() { conn.Close() })
	return &Conn{Conn: conn, T: t, In: bufio.NewReader(conn)}
}

// Dial connects to the path of a unix socket, or to HOST:PORT. The connection has a deadline, so that a test that
// hangs shows where. It counts from the last request, however many there are, until the test sets one of its own.
func Dial(t testing.TB, addr string) *Conn {
	t.Helper()
	network := "tcp"
	if strings.Contains(addr, "/") {
		network = "unix"
	}
	conn, err := net.Dial(network, addr)
	if err != nil {
		t.Fatal(err)
	}
	conn.SetDeadline(time.Now().Add(maxWait))
	c := New(t, conn)
	c.renewsDeadline.Store(true)
	return c
}

// Write is that of net.Conn.
func (c *Conn) Write(p []byte) (int, error) {
	if c.renewsDeadline.Load() {
		c.Conn.SetDeadline(time.Now().Add(maxWait)) // a failure shows in the write
	}
	return c.Conn.Write(p)
}

// SetDeadline is that of net.Conn.
func (c *Conn) SetDeadline(t time.Time) error {
	c.renewsDeadline.Store(false)
	return c.Conn.SetDeadline(t)
}

// SetReadDeadline is that of net.Conn.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.renewsDeadline.Store(false)
	return c.Conn.SetReadDeadline(t)
}

// SetWriteDeadline is that of net.Conn.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	c.renewsDeadline.Store(false)
	return c.Conn.SetWriteDeadline(t)
}

// Send sends a request, and does not wait for its reply.
func (c *Conn) Send(args ...string) {
	c.T.Helper()
	request := appendLength(make([]byte, 0, 128), '*', len(args))
	for _, arg := range args {
		request = appendLength(request, '$', len(arg))
		request = append(append(request, arg...), "\r\n"...)
	}
	if _, err := c.Write(request); err != nil {
		c.T.Fatalf("%.100q: %v", args, err)
	}
}

func appendLength(b []byte, mark byte, n int) []byte {
	return append(strconv.AppendInt(append(b, mark), int64(n), 10), "\r\n"...)
}

// Reply returns the next reply or push.
func (c *Conn) Reply() Reply {
	reply, err := Read(c.In)
	if err != nil {
		c.T.Helper()
		c.T.Fatal(err)
	}
	return reply
}

// Receive is Reply as text.
func (c *Conn) Receive() string {
	c.T.Helper()
	return c.Reply().String()
}

// TryReceive is Receive on a connection that may fail.
func (c *Conn) TryReceive() (string, error) {
	reply, err := Read(c.In)
	if err != nil {
		return "", err
	}
	return reply.String(), nil
}

// Do sends a request and returns its reply.
func (c *Conn) Do(args ...string) string {
	c.T.Helper()
	c.Send(args...)
	return c.Reply().String()
}

// Words is Do with arguments that are separated by spaces.
func (c *Conn) Words(request string) string {
	c.T.Helper()
	return c.Do(strings.Fields(request)...)
}

// Expect checks the reply to a request.
func (c *Conn) Expect(want string, args ...string) {
	c.T.Helper()
	if got := c.Do(args...); got != want {
		c.T.Errorf("%q: got %s, want %s", args, got, want)
	}
}

// Run sends requests as Words does, and ends the test if one is refused.
func (c *Conn) Run(requests ...string) {
	c.T.Helper()
	for _, request := range requests {
		if reply := c.Words(request); strings.HasPrefix(reply, "-") {
			c.T.Fatalf("%.200s: %s", request, reply)
		}
	}
}

// Until repeats a request until it has a reply, for at most a minute.
func (c *Conn) Until(want string, args ...string) {
	c.T.Helper()
	began := time.Now()
	for got := c.Do(args...); got != want; got = c.Do(args...) {
		if time.Since(began) > maxWait {
			c.T.Fatalf("%q: still %s, want %s", args, got, want)
		}
		time.Sleep(100 * time.Microsecond)
	}
}

// Try sends inline requests at once, and returns the last reply, or "" if the connection has failed.
func (c *Conn) Try(requests ...string) string {
	if _, err := io.WriteString(c, strings.Join(requests, "\r\n")+"\r\n"); err != nil {
		return ""
	}
	var last Reply
	for range requests {
		reply, err := Read(c.In)
		if err != nil {
			return ""
		}
		last = reply
	}
	return last.String()
}
