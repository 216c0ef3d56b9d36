// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"time"

	"golang.org/x/sys/unix"
)

// A Socket is a connection that is not registered with Go's poller, so that no goroutine is woken
// for data that an event loop reads.
//
// Read and Write still block like those of any net.Conn. When they need to wait, they register a
// duplicate descriptor with the poller. Close shuts the connection down, but the descriptor stays
// open until Release, because an event loop may be about to use it.
type Socket struct {
	fd            int
	local, remote net.Addr
	reader        io.Reader // reads from polled; only one goroutine reads at a time

	mu       sync.Mutex // guards the fields below
	polled   net.Conn   // the duplicate descriptor that is registered with the poller, or nil
	closed   bool
	released bool
}

// Take converts conn into a Socket with a duplicate descriptor, and closes conn. If conn is not a
// plain socket or cannot be duplicated, Take returns nil and leaves conn open.
func Take(conn net.Conn) *Socket {
	raw := descriptorOf(conn)
	if raw == nil {
		return nil
	}
	var fd int
	var dupErr error
	err := raw.Control(func(original uintptr) { fd, dupErr = duplicate(original) })
	if err != nil || dupErr != nil {
		return nil
	}
	s := &Socket{fd: fd, local: conn.LocalAddr(), remote: conn.RemoteAddr()}
	conn.Close()
	return s
}

// FD returns the descriptor.
func (s *Socket) FD() int { return s.fd }

// NonBlocking returns a reader that fails with ErrWouldBlock if nothing has arrived.
func (s *Socket) NonBlocking() io.Reader { return (*nonBlocking)(s) }

type nonBlocking Socket

func (s *nonBlocking) Read(b []byte) (int, error) {
	n, err := receive.onBytes(uintptr(s.fd), b)
	if n == 0 && err == nil {
		return 0, io.EOF
	}
	return n, err
}

func (s *Socket) writeNow(b []byte) (int, error) { return sendWhatFits(uintptr(s.fd), b) }

// writeUnlessReleased writes what the socket accepts without blocking. It is for a writer that the
// caller of Release does not wait for, and that could otherwise write to a reused descriptor.
func (s *Socket) writeUnlessReleased(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return 0, net.ErrClosed
	}
	return s.writeNow(b)
}

func (s *Socket) Write(b []byte) (int, error) {
	n, err := s.writeNow(b)
	if n == len(b) || err != nil {
		return n, err
	}
	polled, err := s.register()
	if err != nil {
		return n, err
	}
	rest, err := polled.Write(b[n:])
	return n + rest, err
}

func (s *Socket) Read(b []byte) (int, error) {
	if s.reader == nil {
		polled, err := s.register()
		if err != nil {
			return 0, err
		}
		s.reader, _ = Raw(polled)
	}
	return s.reader.Read(b)
}

// register returns a net.Conn for the socket that is registered with Go's poller, creating it on
// first use.
func (s *Socket) register() (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return nil, net.ErrClosed
	}
	if s.polled != nil {
		return s.polled, nil
	}
	fd, err := duplicate(uintptr(s.fd))
	if err != nil {
		return nil, err
	}
	file := os.NewFile(uintptr(fd), "client")
	defer file.Close()
	s.polled, err = net.FileConn(file)
	return s.polled, err
}

// Unregister closes the duplicate descriptor that is registered with Go's poller. No Read or Write
// may be in progress.
func (s *Socket) Unregister() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.polled != nil {
		s.polled.Close()
	}
	s.polled, s.reader = nil, nil
}

// Close shuts the connection down, and wakes anything that is waiting on it. The descriptor stays
// open until Release.
func (s *Socket) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return net.ErrClosed
	}
	s.closed = true
	return shutDown(s.fd)
}

// Closed reports whether Close has been called.
func (s *Socket) Closed() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.closed
}

// Export returns the socket of conn as a file, and closes any other descriptor that conn has. It
// does not shut the connection down. conn must not be read or written afterwards.
func Export(conn net.Conn) (*os.File, error) {
	s, ok := conn.(*Socket)
	if !ok {
		s = Take(conn)
	}
	if s == nil {
		return nil, errors.New("the connection is not an open socket")
	}
	s.Unregister()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
	return os.NewFile(uintptr(s.fd), "client"), nil
}

// CloseWrite shuts down the sending side of the connection.
func (s *Socket) CloseWrite() error { return unix.Shutdown(s.fd, unix.SHUT_WR) }

// Release closes the descriptors. It is called when nothing reads or writes any more.
func (s *Socket) Release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return
	}
	s.released = true
	closeSocket(s.fd)
	if s.polled != nil {
		s.polled.Close()
	}
}

func (s *Socket) LocalAddr() net.Addr  { return s.local }
func (s *Socket) RemoteAddr() net.Addr { return s.remote }

func (s *Socket) SetDeadline(t time.Time) error      { return s.deadline(t, net.Conn.SetDeadline) }
func (s *Socket) SetReadDeadline(t time.Time) error  { return s.deadline(t, net.Conn.SetReadDeadline) }
func (s *Socket) SetWriteDeadline(t time.Time) error { return s.deadline(t, net.Conn.SetWriteDeadline) }

func (s *Socket) deadline(t time.Time, set func(net.Conn, time.Time) error) error {
	polled, err := s.register()
	if err != nil {
		return err
	}
	return set(polled, t)
}
