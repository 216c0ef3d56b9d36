// SPDX-License-Identifier: Apache-2.0

//go:build !linux

package rawsock

import (
	"errors"
	"io"
	"net"
	"os"
)

const supported = false

func anyReadable([]int) bool { return true }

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

// Export returns errors.ErrUnsupported.
func Export(net.Conn) (*os.File, error) { return nil, errors.ErrUnsupported }

// HungUp reports false.
func HungUp(net.Conn) bool { return false }
