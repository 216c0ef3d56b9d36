// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
	"unsafe"

	"lateral/internal/netconn"

	"golang.org/x/sys/unix"
)

// A sock is a connection whose descriptor is not registered with Go's poller, so that no
// goroutine is woken for data that an event loop reads. Read and Write block like those of any
// connection: the first time that one has to wait, it registers a second descriptor with the
// poller. Close ends the connection; the descriptor remains open until release, as a loop may
// be about to use it.
type sock struct {
	fd            int
	local, remote net.Addr
	reader        io.Reader // of waits; one goroutine reads at a time
	lastTurn      uint64    // see crowd

	mu       sync.Mutex // guards the fields below
	waits    net.Conn
	released bool
}

// grip makes a sock of a connection and takes it from the caller. It returns nil if the
// connection is not a plain socket.
func grip(conn net.Conn) *sock {
	inner := conn
	if u, ok := conn.(*unixConn); ok {
		inner = u.UnixConn
	}
	switch inner.(type) {
	case *net.TCPConn, *net.UnixConn:
	default:
		return nil
	}
	raw, err := inner.(syscall.Conn).SyscallConn()
	if err != nil {
		return nil
	}
	fd := -1
	if raw.Control(func(in uintptr) { fd, err = unix.FcntlInt(in, unix.F_DUPFD_CLOEXEC, 0) }) != nil || err != nil {
		return nil
	}
	s := &sock{fd: fd, local: conn.LocalAddr(), remote: conn.RemoteAddr()}
	conn.Close()
	return s
}

// errNotYet reports that nothing has arrived.
var errNotYet = errors.New("nothing to read yet")

// quick reads from a sock without blocking. recvfrom and sendto spare the kernel's file layer.
type quick sock

func (q *quick) Read(b []byte) (int, error) {
	for {
		n, _, err := unix.RawSyscall6(unix.SYS_RECVFROM, uintptr(q.fd), uintptr(unsafe.Pointer(unsafe.SliceData(b))), uintptr(len(b)), 0, 0, 0)
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN:
			return 0, errNotYet
		case err != 0:
			return 0, os.NewSyscallError("read", err)
		case n == 0:
			return 0, io.EOF
		default:
			return int(n), nil
		}
	}
}

// try writes as much as the socket accepts without blocking.
func (s *sock) try(b []byte) (n int, err error) { return try(s.fd, b) }

func try(fd int, b []byte) (n int, err error) {
	for n < len(b) {
		m, _, err := unix.RawSyscall6(unix.SYS_SENDTO, uintptr(fd), uintptr(unsafe.Pointer(&b[n])), uintptr(len(b)-n), unix.MSG_NOSIGNAL, 0, 0)
		switch {
		case err == unix.EINTR:
		case err == unix.EAGAIN:
			return n, nil
		case err != 0:
			return n, os.NewSyscallError("write", err)
		default:
			n += int(m)
		}
	}
	return n, nil
}

// directly returns a function that writes to a connection without blocking, or nil if it is
// not a plain socket, as under TLS.
func directly(conn net.Conn) func(b []byte) (int, error) {
	switch c := conn.(type) {
	case *sock:
		return c.try
	case *unixConn:
		return directly(c.UnixConn)
	case *net.TCPConn, *net.UnixConn:
		raw, err := c.(syscall.Conn).SyscallConn()
		if err != nil {
			return nil
		}
		w := &rawWriter{}
		once := w.write // one closure for all calls
		return func(b []byte) (int, error) {
			w.b, w.n, w.err = b, 0, nil
			err := raw.Write(once)
			w.b = nil
			return w.n, errors.Join(err, w.err)
		}
	}
	return nil
}

// A rawWriter tries one write on a descriptor that is registered with Go's poller.
type rawWriter struct {
	b   []byte
	n   int
	err error
}

func (w *rawWriter) write(fd uintptr) (done bool) {
	w.n, w.err = try(int(fd), w.b)
	return true
}

func (s *sock) Write(b []byte) (int, error) {
	n, err := s.try(b)
	if n == len(b) || err != nil {
		return n, err
	}
	w, err := s.waiting()
	if err != nil {
		return n, err
	}
	m, err := w.Write(b[n:])
	return n + m, err
}

func (s *sock) Read(b []byte) (int, error) {
	if s.reader == nil {
		w, err := s.waiting()
		if err != nil {
			return 0, err
		}
		s.reader, _ = netconn.Raw(w)
	}
	return s.reader.Read(b)
}

// waiting returns the connection by a descriptor that is registered with Go's poller.
func (s *sock) waiting() (net.Conn, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return nil, net.ErrClosed
	}
	if s.waits != nil {
		return s.waits, nil
	}
	fd, err := unix.FcntlInt(uintptr(s.fd), unix.F_DUPFD_CLOEXEC, 0)
	if err != nil {
		return nil, os.NewSyscallError("fcntl", err)
	}
	file := os.NewFile(uintptr(fd), "client")
	defer file.Close()
	s.waits, err = net.FileConn(file)
	return s.waits, err
}

func (s *sock) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return net.ErrClosed
	}
	return unix.Shutdown(s.fd, unix.SHUT_RDWR)
}

// CloseWrite ends the sending side.
func (s *sock) CloseWrite() error { return unix.Shutdown(s.fd, unix.SHUT_WR) }

// release closes the descriptors. It is called when nothing reads or writes any more.
func (s *sock) release() {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.released {
		return
	}
	s.released = true
	unix.Close(s.fd)
	if s.waits != nil {
		s.waits.Close()
	}
}

func (s *sock) LocalAddr() net.Addr  { return s.local }
func (s *sock) RemoteAddr() net.Addr { return s.remote }

func (s *sock) SetDeadline(t time.Time) error      { return s.deadline(t, net.Conn.SetDeadline) }
func (s *sock) SetReadDeadline(t time.Time) error  { return s.deadline(t, net.Conn.SetReadDeadline) }
func (s *sock) SetWriteDeadline(t time.Time) error { return s.deadline(t, net.Conn.SetWriteDeadline) }

func (s *sock) deadline(t time.Time, set func(net.Conn, time.Time) error) error {
	w, err := s.waiting()
	if err != nil {
		return err
	}
	return set(w, t)
}
