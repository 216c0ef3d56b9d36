// SPDX-License-Identifier: Apache-2.0

// Package respconn is a Redis client for tests. It speaks RESP2 and RESP3 over any net.Conn, never
// retries a request on its own, and returns replies as text that is easy to compare (see
// Reply.String).
//
// It shares no code with the server or with package respclient, so that an encoding bug in those
// packages cannot be hidden by the same bug in the test's client.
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

// A Conn is a client connection. If the connection fails, the methods that send requests or read
// replies fail the test, except for those whose names begin with Try.
type Conn struct {
	net.Conn
	T  testing.TB
	In *bufio.Reader

	renewsDeadline atomic.Bool // if set, each Write moves the deadline to maxWait ahead
}

// New returns a client that uses conn. The connection is closed when the test ends.
func New(t testing.TB, conn net.Conn) *Conn {
	t.Cleanup(func() { conn.Close() })
	return &Conn{Conn: conn, T: t, In: bufio.NewReader(conn)}
}

// Dial connects to HOST:PORT or to the path of a Unix socket. The connection has a one-minute
// deadline, so that a hanging test fails at the line where it hangs. Each request renews the
// deadline, until the test sets a deadline of its own.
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

// Write implements net.Conn. On a connection from Dial, it first renews the deadline.
func (c *Conn) Write(p []byte) (int, error) {
	if c.renewsDeadline.Load() {
		c.Conn.SetDeadline(time.Now().Add(maxWait)) // if this fails, so does the write
	}
	return c.Conn.Write(p)
}

// SetDeadline implements net.Conn, and stops the automatic renewal of the deadline.
func (c *Conn) SetDeadline(t time.Time) error {
	c.renewsDeadline.Store(false)
	return c.Conn.SetDeadline(t)
}

// SetReadDeadline implements net.Conn, and stops the automatic renewal of the deadline.
func (c *Conn) SetReadDeadline(t time.Time) error {
	c.renewsDeadline.Store(false)
	return c.Conn.SetReadDeadline(t)
}

// SetWriteDeadline implements net.Conn, and stops the automatic renewal of the deadline.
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

// Reply reads the next reply or push message.
func (c *Conn) Reply() Reply {
	reply, err := Read(c.In)
	if err != nil {
		c.T.Helper()
		c.T.Fatal(err)
	}
	return reply
}

// Receive reads the next reply or push message and returns it as text.
func (c *Conn) Receive() string {
	c.T.Helper()
	return c.Reply().String()
}

// TryReceive reads the next reply or push message and returns it as text. If the read fails, it
// returns the error instead of failing the test.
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

// Words splits a request at spaces, sends it, and returns the reply.
func (c *Conn) Words(request string) string {
	c.T.Helper()
	return c.Do(strings.Fields(request)...)
}

// Expect sends a request and reports a test error unless the reply is want.
func (c *Conn) Expect(want string, args ...string) {
	c.T.Helper()
	if got := c.Do(args...); got != want {
		c.T.Errorf("%q: got %s, want %s", args, got, want)
	}
}

// Run sends each request, split at spaces, and stops the test at the first error reply.
func (c *Conn) Run(requests ...string) {
	c.T.Helper()
	for _, request := range requests {
		if reply := c.Words(request); strings.HasPrefix(reply, "-") {
			c.T.Fatalf("%.200s: %s", request, reply)
		}
	}
}

// Until repeats a request until the reply is want. It fails the test after a minute.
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

// Try sends requests as one pipeline of inline commands. It returns the last reply, or "" if the
// connection fails.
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
