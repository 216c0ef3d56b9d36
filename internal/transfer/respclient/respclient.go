// SPDX-License-Identifier: Apache-2.0

// Package respclient is a minimal RESP2 client for copying keys between servers. Unlike the usual
// client libraries it gives access to the raw stream, on which a replica receives the snapshot and
// the writes that follow it.
package respclient

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"strconv"
	"strings"
	"time"

	"lateral/internal/redis/wire"
)

const (
	// maxLine bounds a status, error or length line. The longest in practice, a script error, has a
	// few hundred bytes.
	maxLine = 64 << 10
	// maxReply bounds a reply, or a command in a replication stream. It is large because a DUMP
	// reply contains a whole key.
	maxReply = min(16<<30, math.MaxInt-2)
	// maxDepth bounds the nesting of arrays. The reply to a transaction of stream commands has five
	// levels.
	maxDepth = 8
)

// replyCost is the overhead in bytes that each element counts towards maxReply.
const replyCost = 48

// ErrProtocol is wrapped if the server does not speak RESP2, or exceeds a limit. The error never
// quotes the data received.
var ErrProtocol = errors.New("the answer is not in the Redis protocol")

// An Error is an error reply.
type Error string

func (e Error) Error() string { return string(e) }

// Is reports whether err is an error reply that starts with word.
func Is(err error, word string) bool {
	reply, ok := errors.AsType[Error](err)
	return ok && strings.HasPrefix(string(reply), word)
}

// A Reply is a RESP2 reply of any type.
type Reply struct {
	Type  byte   // '+', '-', ':', '$' or '*'; 0 for null
	Text  string // the content of a status, error, integer or bulk string
	Items []Reply
}

// Null reports whether there is no value.
func (r Reply) Null() bool { return r.Type == 0 }

// Int returns the reply's text as an integer, or 0 if it is not a number.
func (r Reply) Int() int64 {
	n, _ := strconv.ParseInt(r.Text, 10, 64)
	return n
}

// Err returns an Error if the reply is an error reply, or an array that contains one. Otherwise it
// returns nil.
func (r Reply) Err() error {
	if r.Type == '-' {
		return Error(r.Text)
	}
	for _, item := range r.Items {
		if err := item.Err(); err != nil {
			return err
		}
	}
	return nil
}

// Texts returns the text of each item of an array reply.
func (r Reply) Texts() []string {
	texts := make([]string, len(r.Items))
	for i, item := range r.Items {
		texts[i] = item.Text
	}
	return texts
}

// Field returns the value of the named field in a reply to INFO, or "".
func (r Reply) Field(name string) string {
	_, rest, _ := strings.Cut("\n"+r.Text, "\n"+name+":")
	value, _, _ := strings.Cut(rest, "\r")
	return value
}

// A Reader reads replies.
type Reader struct {
	*bufio.Reader
	// Decoded counts the bytes that Line and Reply have read.
	Decoded int64
	// remaining is how many bytes of maxReply the current reply may still use.
	remaining int
}

// NewReader returns a Reader of a stream.
func NewReader(from io.Reader) *Reader { return &Reader{Reader: bufio.NewReaderSize(from, maxLine)} }

// Line returns the next non-empty line. A server sends empty lines while it prepares a snapshot.
func (r *Reader) Line() (string, error) {
	line, err := r.rawLine()
	return strings.TrimRight(string(line), "\r\n"), err
}

// rawLine returns the next non-empty line with its line ending. It is valid until the next read.
func (r *Reader) rawLine() ([]byte, error) {
	for {
		line, err := r.ReadSlice('\n')
		if err == bufio.ErrBufferFull {
			return nil, ErrProtocol
		}
		if err != nil {
			return nil, err
		}
		r.Decoded += int64(len(line))
		if len(bytes.TrimRight(line, "\r\n")) > 0 {
			return line, nil
		}
	}
}

// Reply reads the next reply. An error reply is returned as a Reply, not as an error.
func (r *Reader) Reply() (Reply, error) {
	r.remaining = maxReply
	return r.reply(0)
}

func (r *Reader) reply(depth int) (Reply, error) {
	line, err := r.rawLine()
	if err != nil {
		return Reply{}, err
	}
	h, _, ok := wire.CutHeader(line)
	reply := Reply{Type: h.Type}
	r.remaining -= replyCost + len(line)
	switch {
	case r.remaining < 0, h.Type == '$' && h.Length > int64(r.remaining):
		return Reply{}, errTooLong
	case !ok || strings.IndexByte("+-:$*", h.Type) < 0:
		return Reply{}, ErrProtocol
	case h.Type != '$' && h.Type != '*':
		reply.Text = string(h.Text)
		return reply, nil
	case depth == maxDepth:
		return Reply{}, ErrProtocol
	case h.Length == -1:
		return Reply{}, nil
	case h.Type == '$':
		reply.Text, err = r.bulk(int(h.Length))
		return reply, err
	}
	for range h.Length {
		item, err := r.reply(depth + 1)
		if err != nil {
			return Reply{}, err
		}
		reply.Items = append(reply.Items, item)
	}
	return reply, nil
}

var errTooLong = fmt.Errorf("%w, or has more than %d MiB", ErrProtocol, maxReply>>20)

// bulk reads a bulk string of n bytes. It allocates as the data arrives, so that a false length
// cannot force a large allocation.
func (r *Reader) bulk(n int) (string, error) {
	r.remaining -= n
	var b strings.Builder
	for left := n + 2; left > 0; {
		piece, err := r.Peek(min(left, r.Size()))
		if err != nil {
			return "", err
		}
		// Once a sixteenth has arrived, trust the length. Growing in steps would leave several
		// times the size as garbage.
		if b.Len() >= n/16 {
			b.Grow(left)
		}
		b.Write(piece)
		r.Discard(len(piece))
		left -= len(piece)
	}
	r.Decoded += int64(n) + 2
	text, ended := strings.CutSuffix(b.String(), "\r\n")
	if !ended {
		return "", ErrProtocol
	}
	return text, nil
}

// A Conn is a connection to a server. One goroutine may send while another reads.
type Conn struct {
	*Reader
	conn net.Conn
	out  *bufio.Writer
}

// New returns a client that uses conn. A read or write fails after timeout without progress. A
// timeout of 0 means no limit.
func New(conn net.Conn, timeout time.Duration) *Conn {
	timed := timedConn{conn, timeout}
	return &Conn{Reader: NewReader(timed), conn: conn, out: bufio.NewWriterSize(timed, bufferSize)}
}

const bufferSize = 64 << 10

// Close closes the connection, which interrupts a blocked read.
func (c *Conn) Close() { c.conn.Close() }

// Send queues a request. Write errors are reported by Flush.
func (c *Conn) Send(words ...string) {
	c.head('*', len(words))
	for _, word := range words {
		c.head('$', len(word))
		c.out.WriteString(word)
		c.out.WriteString("\r\n")
	}
}

func (c *Conn) head(mark byte, n int) {
	b := strconv.AppendInt(append(c.out.AvailableBuffer(), mark), int64(n), 10)
	c.out.Write(append(b, '\r', '\n'))
}

// Flush sends the queued requests.
func (c *Conn) Flush() error { return c.out.Flush() }

// Do sends a request and returns its reply. An error reply is also returned as an Error.
func (c *Conn) Do(words ...string) (Reply, error) {
	replies, err := c.Pipeline(words)
	if err != nil {
		return Reply{}, err
	}
	return replies[0], replies[0].Err()
}

// Pipeline sends requests together, and returns their replies. Error replies are among the replies,
// and do not cause an error.
func (c *Conn) Pipeline(requests ...[]string) ([]Reply, error) {
	for _, words := range requests {
		c.Send(words...)
	}
	if err := c.Flush(); err != nil {
		return nil, err
	}
	replies := make([]Reply, len(requests))
	for i := range replies {
		var err error
		replies[i], err = c.Reply()
		if err != nil {
			return nil, err
		}
	}
	return replies, nil
}

type timedConn struct {
	conn    net.Conn
	timeout time.Duration
}

func (t timedConn) Read(b []byte) (int, error) {
	if t.timeout > 0 {
		t.conn.SetReadDeadline(time.Now().Add(t.timeout))
	}
	return t.conn.Read(b)
}

func (t timedConn) Write(b []byte) (written int, err error) {
	for written < len(b) && err == nil {
		if t.timeout > 0 {
			t.conn.SetWriteDeadline(time.Now().Add(t.timeout))
		}
		var n int
		n, err = t.conn.Write(b[written:min(len(b), written+bufferSize)])
		written += n
	}
	return written, err
}
