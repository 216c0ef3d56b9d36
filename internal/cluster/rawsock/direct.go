// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"io"
	"net"

	"lateral/internal/base/invariant"
)

// Direct returns a listener whose connections read and write with raw system calls, for a server
// that expects a net.Conn. One goroutine at a time may read such a connection, and one may write it.
func Direct(ln net.Listener) net.Listener {
	// The race detector learns only from ordinary system calls that a request precedes its handler. It would
	// report false races in the tests of programs that serve the HTTP API.
	if invariant.Enabled {
		return ln
	}
	return directListener{ln}
}

type directListener struct{ net.Listener }

func (l directListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	plain, isSocket := conn.(halfCloser)
	if err != nil || !isSocket {
		return conn, err
	}
	c := &directConn{halfCloser: plain}
	c.in, c.out = Raw(conn)
	return c, nil
}

// A halfCloser is a connection whose sending side can be closed alone. An HTTP server does that,
// so that a client can still read the refusal of a large request.
type halfCloser interface {
	net.Conn
	CloseWrite() error
}

type directConn struct {
	halfCloser
	in  io.Reader
	out BuffersWriter
}

func (c *directConn) Read(b []byte) (int, error) { return c.in.Read(b) }

func (c *directConn) Write(b []byte) (int, error) {
	n, err := c.out.WriteBuffers(net.Buffers{b})
	return int(n), err
}
