// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"context"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"github.com/valkey-io/valkey-go"
)

// LargeBytes is the size above which a request or a reply would noticeably delay others on its connection.
const LargeBytes = 256 << 10

// A purpose selects one of the connections to a server. Each connection is opened when it is first needed.
type purpose int

const (
	forReads      purpose = iota // shared by all requests that have no other purpose
	forSpareReads                // replaces forReads while that connection is receiving a large reply
	forBatches                   // batches of small writes, and checks of the master's state
	forUploads                   // large values
	forAcks                      // WAIT, which blocks its connection
	forLookups                   // the layout of a Cluster
)

// An endpoint identifies one connection.
type endpoint struct {
	addr    string
	purpose purpose
}

// A connection is a client of one server, which reconnects at the next request after a failure.
type connection struct {
	purpose purpose
	dialled chan struct{} // is closed when client is set
	client  valkey.Client
	socket  atomic.Pointer[meteredSocket] // the latest one, or nil
	probing atomic.Bool                   // a ping, a WAIT or a lookup is running

	lastProgress atomic.Pointer[time.Time] // nil before the first byte
	// bytes received since a request last completed; a high count means a large reply is arriving
	replyBytes atomic.Int64
}

// connectionTo returns the connection for an endpoint, and starts dialing if there is none. It
// returns nil after Close.
func (c *Client) connectionTo(to endpoint) *connection {
	c.mu.Lock()
	defer c.mu.Unlock()
	if shared := c.connections[to]; to.purpose == forReads && shared != nil && shared.isInLargeReply() {
		to.purpose = forSpareReads
	}
	if c.connections != nil && c.connections[to] == nil {
		conn := &connection{purpose: to.purpose, dialled: make(chan struct{})}
		c.connections[to] = conn
		c.tasks.Go(func() {
			conn.client, _ = c.dialer.Dial(to.addr, conn.meter) // a dial error recurs at the next request, which reports it
			close(conn.dialled)
		})
	}
	return c.connections[to]
}

// dropLocked closes all connections to a server, which fails the requests that wait for it.
func (c *Client) dropLocked(addr string) {
	for to, conn := range c.connections {
		if to.addr == addr {
			delete(c.connections, to)
			c.tasks.Go(func() {
				<-conn.dialled
				conn.closeSocket()
				conn.client.Close()
			})
		}
	}
}

func (conn *connection) closeSocket() {
	if socket := conn.socket.Load(); socket != nil {
		socket.Close()
	}
}

// sinceProgress returns how long the connection has made no progress, counting from start at the earliest.
func (conn *connection) sinceProgress(start time.Time) time.Duration {
	if last := conn.lastProgress.Load(); last != nil && last.After(start) {
		return time.Since(*last)
	}
	return time.Since(start)
}

func (conn *connection) isInLargeReply() bool {
	return conn.replyBytes.Load() > LargeBytes && conn.sinceProgress(time.Time{}) < time.Second
}

var errNoProgress = errors.New("timed out")

// watchProgress returns a context for one request. The context ends with errNoProgress once the connection has made no
// progress for the given time, so a slow transfer may take as long as it needs.
func (conn *connection) watchProgress(ctx context.Context, maxWait time.Duration) (_ context.Context, stop func()) {
	ctx, cancel := context.WithCancelCause(ctx)
	began := time.Now()
	var timer atomic.Pointer[time.Timer]
	var check func()
	check = func() {
		left := maxWait - conn.sinceProgress(began)
		if left <= 0 {
			cancel(errNoProgress)
		} else if ctx.Err() == nil {
			timer.Store(time.AfterFunc(left, check))
		}
	}
	timer.Store(time.AfterFunc(maxWait, check))
	return ctx, func() {
		cancel(nil)
		timer.Load().Stop()
	}
}

// A meteredSocket records the progress of its connection.
type meteredSocket struct {
	net.Conn
	owner *connection
}

func (conn *connection) meter(socket net.Conn) net.Conn {
	metered := &meteredSocket{socket, conn}
	conn.socket.Store(metered)
	return metered
}

func (s *meteredSocket) Read(p []byte) (int, error) {
	n, err := s.Conn.Read(p)
	if n > 0 {
		s.owner.replyBytes.Add(int64(n))
		s.owner.lastProgress.Store(new(time.Now()))
	}
	return n, err
}

// Write records progress only on connections that run one request at a time. On a shared connection
// the kernel would keep accepting new requests for a server that has hung, and each would extend
// the timeout of the earlier requests.
func (s *meteredSocket) Write(p []byte) (written int, err error) {
	const chunk = 64 << 10
	if s.owner.purpose != forBatches && s.owner.purpose != forUploads {
		return s.Conn.Write(p)
	}
	for written < len(p) && err == nil {
		var n int
		n, err = s.Conn.Write(p[written:min(written+chunk, len(p))])
		written += n
		if n > 0 {
			s.owner.lastProgress.Store(new(time.Now()))
		}
	}
	return written, err
}

// drainTime returns the extra timeout for an upload. Its last bytes may sit in the buffers of the
// kernel or of a proxy, where their progress cannot be seen.
func drainTime(uploadBytes int) time.Duration {
	const mostBuffered, slowestBytesPerSecond = 16 << 20, 128 << 10
	return time.Duration(min(uploadBytes, mostBuffered)/slowestBytesPerSecond) * time.Second
}
