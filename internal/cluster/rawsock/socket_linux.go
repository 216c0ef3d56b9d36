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

// A Socket is a connection that is not registered with Go's poller, so that no
// goroutine is woken for data that an event loop reads. Read and Write block like those of any
// connection: the first time that one has to wait, it registers a second descriptor with the
// poller. Close ends the connection; the descriptor remains open until Release, as a loop may
// be about to use it.
type Socket struct {
	fd            int
	local, remote net.Addr
	reader        io.Reader // of polled; one goroutine reads at a time

	mu       sync.Mutex // guards the fields below
	polled   net.Conn   // the second descriptor, or nil
	closed   bool
	released bool
}

// Take makes a Socket of a connection, which it closes. It returns nil, and leaves the connection
// alone, if that is not a plain socket.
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

// register returns the connection by a descriptor that is registered with Go's poller.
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

// Unregister closes the second descriptor. No Read or Write may be under way.
func (s *Socket) Unregister() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.polled != nil {
		s.polled.Close()
	}
	s.polled, s.reader = nil, nil
}

// Close ends the connection, and wakes whatever waits for it.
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

// Export returns the socket of a connection as a file. It closes the connection's own descriptors, and does not
// end it. Nothing may read or write any more.
func Export(conn net.Conn) (*os.File, error) {
	s, ok := conn.(*Socket)
	if !ok {
		s = Take(conn)
	}
	if s == nil {
		return nil, errors.New("the connection is no open socket")
	}
	s.Unregister()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.released = true
	return os.NewFile(uintptr(s.fd), "client"), nil
}

// HungUp reports whether the other end of a plain socket has closed it, or its sending side.
func HungUp(conn net.Conn) (closed bool) {
	check := func(fd uintptr) {
		polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		unix.Poll(polled, 0) // a failure reports no event
		closed = polled[0].Revents != 0
	}
	if s, ok := conn.(*Socket); ok {
		check(uintptr(s.fd))
	} else if raw := descriptorOf(conn); raw != nil {
		raw.Control(check)
	}
	return closed
}

// CloseWrite ends the sending side.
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
