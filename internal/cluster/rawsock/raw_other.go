// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package rawsock

import (
	"crypto/tls"
	"errors"
	"io"
	"net"
	"os"
)

func newKernelAlarm(net.Conn, func()) Alarm { return nil }

// Raw returns a connection's reader and writer.
func Raw(conn net.Conn) (io.Reader, BuffersWriter) { return conn, writerOf(conn) }

// UnderTLS prepares a connection for a TLS layer.
func UnderTLS(conn net.Conn) net.Conn { return conn }

// WriteNow returns nil: writes always block.
func WriteNow(net.Conn) func([]byte) (int, error) { return nil }

// A Socket is a placeholder type. Sockets cannot be created on this system.
type Socket struct{ net.Conn }

// Listener returns ln.
func Listener(ln net.Listener) net.Listener { return ln }

// Take returns nil.
func Take(net.Conn) *Socket { return nil }

func (s *Socket) FD() int                { return -1 }
func (s *Socket) NonBlocking() io.Reader { return s }
func (s *Socket) Release()               {}
func (s *Socket) Unregister()            {}
func (s *Socket) Closed() bool           { return true }

// TLSServer starts the server side of TLS on conn.
func TLSServer(conn net.Conn, config *tls.Config) *tls.Conn { return tls.Server(conn, config) }

// A TLSSocket is a placeholder type. TLSSockets cannot be created on this system.
type TLSSocket struct{ *tls.Conn }

// TakeTLS returns nil.
func TakeTLS(net.Conn) *TLSSocket { return nil }

func (s *TLSSocket) Socket() *Socket        { return nil }
func (s *TLSSocket) NonBlocking() io.Reader { return s }
func (s *TLSSocket) Buffered() bool         { return true }

// Export returns errors.ErrUnsupported.
func Export(net.Conn) (*os.File, error) { return nil, errors.ErrUnsupported }

func socketHungUp(net.Conn) bool { return false }

// A hangUpPoller takes no connection on this system.
type hangUpPoller struct{}

func (*hangUpPoller) arm(net.Conn) (int32, bool) { return 0, false }
func (*hangUpPoller) poll(func(int32))           {}
func (*hangUpPoller) close()                     {}
