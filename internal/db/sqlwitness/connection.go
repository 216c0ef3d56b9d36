// SPDX-License-Identifier: Apache-2.0

package sqlwitness

import (
	"context"
	"database/sql"
	"net"
	"time"
)

// cancelTimeout limits the extra connection on which pgx cancels a statement.
const cancelTimeout = time.Second

// A connection is one login on the server. Only one goroutine uses it at a time.
type connection struct {
	lifetime context.Context // its end interrupts the login or the statement in progress
	end      context.CancelFunc

	db        *sql.DB
	conn      *sql.Conn // unlike db, it neither pings nor reconnects
	socket    *socket
	sessionID uint32 // the ID that the server, or a pooler in its place, has sent during the login; 0 if unknown
	isLocal   bool   // the socket ends on this machine
}

// loginMark is a context key that marks a dial for a login, as opposed to a dial for a cancel request.
type loginMark struct{}

// logIn connects to the server. It reads the certificates again each time.
func (c *connection) logIn(t Target, names *resolver) error {
	tlsConfig, err := t.tlsConfig()
	if err != nil {
		return err
	}
	connector, err := t.dialect.connector(t, tlsConfig, func(ctx context.Context, network, address string) (net.Conn, error) {
		if ctx.Value(loginMark{}) == nil {
			return dialForCancel(ctx, network, address)
		}
		conn, err := dialServer(ctx, names, network, address)
		if err != nil {
			return nil, err
		}
		c.closeSocket() // pgx dials again if the server has no TLS
		c.socket = &socket{Conn: conn}
		return c.socket, nil
	})
	if err != nil {
		return err
	}
	c.db = sql.OpenDB(connector)
	if c.conn, err = c.db.Conn(context.WithValue(c.lifetime, loginMark{}, true)); err != nil {
		return err
	}
	c.isLocal = isLocalIP(c.socket.remoteIP())
	return c.conn.Raw(func(driverConn any) error {
		c.sessionID = t.dialect.sessionID(driverConn, c.socket.greeting)
		return nil
	})
}

// dialForCancel connects for a cancel request, which pgx sends in the background. Without the request, a statement
// that waits for a lock would occupy one of the server's connections until the lock is released.
func dialForCancel(ctx context.Context, network, address string) (net.Conn, error) {
	dialer := net.Dialer{Deadline: time.Now().Add(cancelTimeout)}
	socket, err := dialer.DialContext(ctx, network, address)
	if err == nil {
		_ = socket.SetDeadline(dialer.Deadline)
	}
	return socket, err
}

// isBroken reports whether the connection has ended. An error in a statement does not break it.
func (c *connection) isBroken() bool {
	return c.conn == nil || c.socket.isBroken.Load() || c.lifetime.Err() != nil
}

// close disconnects. No statement may be in progress.
func (c *connection) close() {
	c.end()
	if c.conn != nil {
		_ = c.conn.Close()
	}
	if c.db != nil {
		_ = c.db.Close()
	}
	c.closeSocket()
}

// closeSocket closes the last socket, which pgx would keep open for 15 seconds if the server hangs.
func (c *connection) closeSocket() {
	if c.socket != nil {
		_ = c.socket.Close()
	}
}

// A session runs the statements of one call on a connection. When the caller gives up, the statement in progress
// continues, because the drivers can interrupt it only by disconnecting. No further statement starts.
type session struct {
	*connection
	caller context.Context
}

func (s session) exec(statement string, args ...any) (rows int64, err error) {
	if err := s.caller.Err(); err != nil {
		return 0, err
	}
	result, err := s.conn.ExecContext(s.lifetime, statement, args...)
	if err != nil {
		return 0, err
	}
	return result.RowsAffected()
}

// query runs a statement that selects one row, and stores its columns in into.
func (s session) query(into []any, statement string, args ...any) error {
	if err := s.caller.Err(); err != nil {
		return err
	}
	return s.conn.QueryRowContext(s.lifetime, statement, args...).Scan(into...)
}
