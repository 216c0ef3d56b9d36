// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/rawsock"
)

// Pauses after accept failed, as in net/http.
const (
	minAcceptRetry = 5 * time.Millisecond
	maxAcceptRetry = time.Second
)

// backlogTime is a wait after which a client may have given up, and is also enough to accept all that have waited.
const backlogTime = 100 * time.Millisecond

// usesLoops is false if a client would leave its event loop at once.
func (s *Server) usesLoops() bool { return !s.space.Database(0).Base.OftenWaits() }

// wrapForEventLoops returns listeners whose connections an event loop can take as they are.
func (s *Server) wrapForEventLoops(listeners []net.Listener) (all []net.Listener) {
	if !s.usesLoops() {
		return listeners
	}
	for _, ln := range listeners {
		all = append(all, rawsock.Listener(ln))
	}
	return all
}

// accept accepts connections until ctx ends. serving is the context of their commands.
func (s *Server) accept(ctx, serving context.Context, ln net.Listener) {
	from := connectionOrigin{listener: s.config.Listeners[ln.Addr().String()]}
	_, from.trusted = ln.(trustedListener)
	pause := minAcceptRetry
	for {
		conn, err := ln.Accept()
		switch {
		case err == nil && time.Now().Before(s.backlogUntil) && hasHungUp(conn): // its client may have repeated its commands
			closeConnection(conn)
		case err == nil:
			pause = minAcceptRetry
			s.serve(serving, conn, from)
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default: // out of descriptors, most likely
			s.log.Warn("RESP client not accepted", "error", err, "retry_in", pause)
			sleep.For(ctx, pause)
			pause = min(2*pause, maxAcceptRetry)
		}
	}
}

// An connectionOrigin says where a connection comes from.
type connectionOrigin struct {
	listener string // see Config.Listeners
	trusted  bool
	// These are zero unless an earlier process has served it.
	id  uint64
	age int64
}

func (s *Server) serve(ctx context.Context, conn net.Conn, from connectionOrigin) {
	c := s.addClient(ctx, conn, from)
	if c == nil {
		refuseConnection(conn)
		return
	}
	s.serveClient(c)
}

// serveClient gives a client to an event loop, or else to a goroutine of its own.
func (s *Server) serveClient(c *client) {
	inLoop := c.socket != nil && s.loops.Add(&c.loopHandler.conn)
	if !inLoop {
		s.served.Go(func() {
			c.serveInGoroutine(nil)
			c.finishConnection()
		})
	}
}

// addClient returns a client for a connection, or nil if there are too many.
func (s *Server) addClient(ctx context.Context, conn net.Conn, from connectionOrigin) *client {
	s.mu.Lock()
	defer s.mu.Unlock()
	if len(s.clients) >= s.maxClients() {
		if s.unauthenticated.Len() == 0 {
			s.counts.refused.Add(1)
			return nil
		}
		s.disconnectUnauthenticatedLocked(s.unauthenticated.Oldest())
	}
	if from.id == 0 {
		s.counts.connections.Add(1)
		s.lastID++
		from.id = s.lastID
	}
	c := newClient(ctx, s, from.id, conn)
	c.born -= from.age
	c.restart.listener = from.listener
	if from.trusted {
		c.trusted, c.renames = true, nil
		c.access.markAuthenticated(c.access.logInAsDefault())
	}
	s.clients[c.id] = c
	if !c.authenticated {
		s.addUnauthenticatedLocked(c)
	}
	return c
}

func (s *Server) removeClient(c *client) {
	s.mu.Lock()
	delete(s.clients, c.id)
	s.unauthenticated.Remove(c)
	s.mu.Unlock()
	s.subscribers.removeAll(c)
	s.tracking.remove(c)
	s.monitors.remove(c)
}

// refuseConnection answers that there are too many clients. Under TLS it sends nothing: that would take
// a handshake, and a client that does not complete it would block all others.
func refuseConnection(conn net.Conn) {
	if _, secured := conn.(*tls.Conn); !secured {
		conn.SetDeadline(time.Now().Add(100 * time.Millisecond))
		io.WriteString(conn, "-ERR max number of clients reached\r\n") // the client may have disconnected
	}
	closeConnection(conn)
}

// closeConnection closes one that has no client.
func closeConnection(conn net.Conn) {
	closeAtOnce(conn)
	if socket, ok := conn.(*rawsock.Socket); ok {
		socket.Release()
	}
}

// closeAtOnce closes a connection without the close notification of TLS, which would block if the
// client does not read.
func closeAtOnce(conn net.Conn) {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	conn.Close()
}
