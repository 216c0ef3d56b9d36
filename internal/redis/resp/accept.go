// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strings"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/netconn"
	"lateral/internal/cluster/rawsock"
)

// Listen opens a listener: "host:port", or the path of a unix socket, which contains a slash.
// It replaces a socket file on which no process listens.
func Listen(addr string) (net.Listener, error) {
	if strings.Contains(addr, "/") {
		return ListenUnix(addr, Private)
	}
	ln, err := net.Listen("tcp", addr)
	if err != nil {
		return nil, fmt.Errorf("RESP address %s: %w", addr, err)
	}
	return ln, nil
}

// Access says which users can connect to a unix socket.
type Access struct {
	Mode  fs.FileMode
	Group int // the group ID; -1 keeps the default group of a new file
}

// Private allows only the user that runs this process to connect.
var Private = Access{Mode: 0o600, Group: -1}

// ListenUnix opens a unix socket whose permissions are set before any client can connect. It
// replaces a socket file left by a process that has exited.
func ListenUnix(path string, access Access) (net.Listener, error) {
	if conn, err := net.Dial("unix", path); err == nil {
		conn.Close()
		return nil, fmt.Errorf("RESP socket %s: another process listens on it", path)
	}
	if st, err := os.Lstat(path); err == nil && st.Mode()&fs.ModeSocket == 0 {
		return nil, fmt.Errorf("RESP socket %s: the file exists and is not a socket", path)
	}
	ln, err := netconn.ListenUnix(path, access.apply)
	if err != nil {
		return nil, fmt.Errorf("RESP socket %s: %w", path, err)
	}
	return ln, nil
}

func (a Access) apply(path string) error {
	if a.Group >= 0 {
		err := os.Chown(path, -1, a.Group)
		// Ignore a failure if the group is the process's own. A sandbox may forbid chown, but a new
		// file has that group already.
		if err != nil && a.Group != os.Getegid() {
			return fmt.Errorf("its group cannot be set to %d; the service's user must be in that group: %w", a.Group, errors.Unwrap(err))
		}
	}
	return os.Chmod(path, a.Mode)
}

// Trusted returns a listener whose clients have all permissions without a password. The caller must
// ensure that only the service's own OS user can connect to it.
func Trusted(ln net.Listener) net.Listener { return trustedListener{ln} }

type trustedListener struct{ net.Listener }

// The bounds of the exponential backoff after Accept fails, as in net/http.
const (
	minAcceptRetry = 5 * time.Millisecond
	maxAcceptRetry = time.Second
)

// If startup delays accepting connections by more than backlogTime, clients in the listen backlog
// may have timed out. Connections accepted during the following backlogTime are then checked for a
// hang-up. That is long enough to accept the whole backlog.
const backlogTime = 100 * time.Millisecond

// usesLoops reports whether clients should be served by event loops. It is false if commands on
// database 0 often wait, because a waiting client has to leave its loop.
func (s *Server) usesLoops() bool { return !s.space.Database(0).Base.OftenWaits() }

// wrapForEventLoops wraps the listeners so that they return raw sockets, which an event loop can
// use directly.
func (s *Server) wrapForEventLoops(listeners []net.Listener) (all []net.Listener) {
	if !s.usesLoops() {
		return listeners
	}
	for _, ln := range listeners {
		all = append(all, rawsock.Listener(ln))
	}
	return all
}

// accept accepts connections until ctx is cancelled. The clients' commands run under the second
// context, which lasts through the shutdown.
func (s *Server) accept(ctx, serving context.Context, ln net.Listener) {
	from := connectionOrigin{listener: s.host.Listeners[ln.Addr().String()]}
	_, from.trusted = ln.(trustedListener)
	from.unlimited = from.trusted
	backoff := sleep.Backoff{First: minAcceptRetry, Limit: maxAcceptRetry}
	for {
		conn, err := ln.Accept()
		switch {
		// The client disconnected while it waited in the backlog, and may have retried its commands
		// elsewhere. Do not run them twice.
		case err == nil && time.Now().Before(s.backlogUntil) && rawsock.HungUp(conn):
			closeConnection(conn)
		case err == nil:
			backoff.Reset()
			s.serve(serving, conn, from)
		case ctx.Err() != nil || errors.Is(err, net.ErrClosed):
			return
		default: // Most likely the process is out of file descriptors.
			pause := backoff.Next()
			s.log.Warn("RESP client not accepted", "error", err, "retry_in", pause)
			sleep.For(ctx, pause)
		}
	}
}

// A connectionOrigin describes where a connection comes from.
type connectionOrigin struct {
	listener string // the listener's name in Config.Listeners
	trusted  bool
	// unlimited exempts the connection from maxclients, so that an operator can still manage a host
	// that refuses clients.
	unlimited bool
	// id and age (in seconds) are set only for a connection inherited from the previous process.
	id  uint64
	age int64
}

func (s *Server) serve(ctx context.Context, conn net.Conn, from connectionOrigin) {
	if !from.trusted && s.gate.IsOn() {
		s.passThrough(ctx, conn, from)
		return
	}
	if isTLS(conn) {
		from.listener = "" // the keys of a TLS session cannot be passed to the next process
	}
	c := s.addClient(ctx, conn, from)
	if c == nil {
		refuseConnection(conn)
		return
	}
	// An import may have begun, and closed the other clients, just before this client was added.
	if !from.trusted && s.gate.IsOn() {
		c.kill()
	}
	if !isTLS(conn) {
		s.serveClient(c)
		return
	}
	// A handshake would delay the other clients of an event loop.
	s.served.Go(func() {
		if !c.shakeHands() {
			c.finishConnection()
			return
		}
		s.serveUntilIdle(c)
	})
}

// serveUntilIdle serves a client on the current goroutine for as long as it has input that an event
// loop would not notice, and then passes it to serveClient.
func (s *Server) serveUntilIdle(c *client) {
	open := c.serveInGoroutine(func() bool { return c.socket != nil && c.loopHandler.isIdle() })
	if !open {
		c.finishConnection()
		return
	}
	c.socket.Unregister()
	s.serveClient(c)
}

// serveClient adds a client to an event loop or, if no loop takes it, starts a goroutine for it.
func (s *Server) serveClient(c *client) {
	inLoop := c.socket != nil && s.loops.Add(&c.loopHandler.conn)
	if !inLoop {
		s.served.Go(func() {
			c.serveInGoroutine(nil)
			c.finishConnection()
		})
	}
}

// addClient creates and registers the client for a connection. It returns nil if maxclients is
// reached.
func (s *Server) addClient(ctx context.Context, conn net.Conn, from connectionOrigin) *client {
	s.mu.Lock()
	defer s.mu.Unlock()
	if !from.unlimited && len(s.clients) >= s.MaxClients() {
		// Free a slot by closing an unauthenticated connection. If there is none, refuse the new one.
		s.stats.Refused.Add(1)
		if s.unauthenticated.Len() == 0 {
			return nil
		}
		displaced := s.unauthenticated.Displace()
		closeAtOnce(displaced.conn)
		delete(s.clients, displaced.id)
	}
	if from.id == 0 {
		s.stats.Connections.Add(1)
		s.lastID++
		from.id = s.lastID
	}
	c := newClient(ctx, s, conn, from)
	s.clients[c.id] = c
	// A TLS client is pending until its handshake is done, even if it needs no password.
	if !c.authenticated || isTLS(conn) {
		s.unauthenticated.Add(c, c.ip, time.Now())
	}
	return c
}

// CountRefusal counts a connection that another port of this host has refused because of maxclients.
func (s *Server) CountRefusal() { s.stats.Refused.Add(1) }

func (s *Server) removeClient(c *client) {
	s.mu.Lock()
	delete(s.clients, c.id)
	s.unauthenticated.Remove(c)
	s.mu.Unlock()
	c.pubsub.Reset()
	s.monitors.remove(c)
}

// refuseConnection replies that there are too many clients, and closes the connection. Under TLS it
// sends no reply, because that needs a handshake, and a client that stalled the handshake would
// block the accept loop.
func refuseConnection(conn net.Conn) {
	if !isTLS(conn) {
		conn.SetDeadline(time.Now().Add(100 * time.Millisecond))
		io.WriteString(conn, "-ERR max number of clients reached\r\n") // the client may have disconnected
	}
	closeConnection(conn)
}

func isTLS(conn net.Conn) bool { return rawsock.TLSOf(conn) != nil }

// closeConnection closes a connection for which no client was created.
func closeConnection(conn net.Conn) {
	closeAtOnce(conn)
	if socket, ok := conn.(*rawsock.Socket); ok {
		socket.Release()
	}
}

// closeAtOnce closes a connection without the close notification of TLS, which would block if the
// client does not read.
func closeAtOnce(conn net.Conn) {
	if secured := rawsock.TLSOf(conn); secured != nil {
		conn = secured.NetConn()
	}
	conn.Close()
}
