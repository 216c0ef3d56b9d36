// SPDX-License-Identifier: Apache-2.0

package web

import (
	"context"
	"crypto/tls"
	"net"
	"net/http"

	"lateral/internal/cluster/netconn"
)

// Limits on TCP connections. A browser opens up to six, one of which is the event stream. Beyond a
// limit, the oldest unauthenticated connection is closed.
const (
	maxConns      = 512
	maxConnsPerIP = 64 // beyond this, only connections from the same address are closed
)

// A limitListener is a listener that limits the number of its open connections.
type limitListener struct {
	net.Listener
	limits netconn.Limits
	conns  netconn.Set[*limitedConn]
}

// A limitedConn is a connection that counts against a limitListener's limits until it is closed.
type limitedConn struct {
	net.Conn
	listener *limitListener
}

func newLimitListener(ln net.Listener, most, ofOne int) *limitListener {
	return &limitListener{Listener: ln, limits: netconn.Limits{Total: most, PerIP: ofOne, CountKept: true}}
}

// Accept returns the next connection. If that exceeds a limit, it closes the oldest unauthenticated
// connection. If there is none, it closes the new connection and waits for another.
func (l *limitListener) Accept() (net.Conn, error) {
	for {
		conn, err := l.Listener.Accept()
		if err != nil {
			return nil, err
		}
		c := &limitedConn{Conn: conn, listener: l}
		drop := l.conns.Add(c, netconn.RemoteIP(conn), l.limits)
		if drop != nil {
			drop.Close()
		}
		if drop != c {
			return c, nil
		}
	}
}

// Close implements net.Conn.
func (c *limitedConn) Close() error {
	c.listener.conns.Remove(c)
	return c.Conn.Close()
}

type connKey struct{}

// withConn adds the connection to the context of its requests.
func withConn(ctx context.Context, conn net.Conn) context.Context {
	if t, ok := conn.(*tls.Conn); ok {
		conn = t.NetConn()
	}
	return context.WithValue(ctx, connKey{}, conn)
}

// ClientOf describes the client of the request that ctx belongs to, for an event.
func ClientOf(ctx context.Context) string {
	if conn, found := ctx.Value(connKey{}).(net.Conn); found && conn.LocalAddr().Network() != "unix" {
		return "an HTTP client at " + conn.RemoteAddr().String()
	}
	return "the lateral command or its dashboard"
}

// markAuthenticated records that r's connection has been authenticated, so that it is not closed to
// make way for new connections.
func markAuthenticated(r *http.Request) {
	if c, ok := r.Context().Value(connKey{}).(*limitedConn); ok {
		c.listener.conns.Keep(c)
	}
}
