// SPDX-License-Identifier: Apache-2.0

package netconn

import (
	"cmp"
	"io"
	"net"
	"os"
	"slices"
	"syscall"
	"unsafe"

	"lateral/internal/busypoll"
)

// Raw returns a connection's reader and writer, each for one goroutine at a time. For a plain
// socket, which never blocks in the kernel, they make system calls without telling the scheduler.
// Telling it wakes the monitor thread, and hands the processor to another thread if a call takes
// 20 µs, as a write to a peer on the same host does.
func Raw(conn net.Conn) (io.Reader, BuffersWriter) {
	switch c := conn.(type) {
	case Wrapper:
		if inner := c.Unwrap(); inner != nil {
			return Raw(inner)
		}
	case *net.TCPConn, *net.UnixConn:
		if fd, err := conn.(syscall.Conn).SyscallConn(); err == nil {
			return newVectored(fd, syscall.SYS_READV, "read"), newVectored(fd, syscall.SYS_WRITEV, "write")
		}
	}
	if c := corkableUnder(conn); c != nil {
		return conn, &tlsWriter{tls: conn, c: c}
	}
	return conn, ordinary{conn}
}

// maxRaw bounds the bytes of one buffer in a call, for which the garbage collector has to wait.
const maxRaw = 256 << 10

// vectored is one direction of a socket.
type vectored struct {
	fd      syscall.RawConn
	attempt func(fd uintptr) (done bool)
	vectors []syscall.Iovec
	trying  bool
	unsent  []byte // of TryWrite
	n       int
	err     error
}

func newVectored(conn syscall.RawConn, call uintptr, name string) *vectored {
	v := &vectored{fd: conn}
	v.attempt = func(fd uintptr) bool {
		n, errno := uintptr(0), syscall.EINTR
		for errno == syscall.EINTR {
			n, _, errno = syscall.RawSyscall(call, fd, uintptr(unsafe.Pointer(&v.vectors[0])), uintptr(len(v.vectors)))
		}
		if errno == syscall.EAGAIN && call == syscall.SYS_READV {
			busypoll.Wait(int(fd))
		}
		if errno == 0 {
			v.n = int(n)
		} else if errno != syscall.EAGAIN {
			v.err = os.NewSyscallError(name, errno)
		}
		return errno != syscall.EAGAIN || v.trying
	}
	return v
}

// transfer makes one successful call for the bytes of the buffers from an offset on.
func (v *vectored) transfer(await func(func(uintptr) bool) error, offset int, buffers ...[]byte) (int, error) {
	v.vectors, v.n, v.err = v.vectors[:0], 0, nil
	for _, b := range buffers {
		skip := min(offset, len(b))
		if b, offset = b[skip:], offset-skip; len(b) > 0 {
			vector := syscall.Iovec{Base: &b[0]}
			vector.SetLen(min(len(b), maxRaw))
			if v.vectors = append(v.vectors, vector); len(b) > maxRaw {
				break
			}
		}
	}
	if len(v.vectors) == 0 {
		return 0, nil
	}
	err := await(v.attempt)
	clear(v.vectors)
	return v.n, cmp.Or(err, v.err)
}

func (v *vectored) Read(b []byte) (int, error) {
	n, err := v.transfer(v.fd.Read, 0, b)
	if n == 0 && err == nil && len(b) > 0 {
		return 0, io.EOF
	}
	return n, err
}

func (v *vectored) WriteBuffers(buffers net.Buffers) (written int64, err error) {
	if unsent := v.unsent; unsent != nil {
		v.unsent = nil
		_, err = v.WriteBuffers(net.Buffers{unsent})
	}
	for n := 1; n > 0 && err == nil; written += int64(n) {
		n, err = v.transfer(v.fd.Write, int(written), buffers...)
	}
	return written, err
}

func (v *vectored) TryWrite(b []byte) (complete bool) {
	v.trying = true
	n, _ := v.transfer(v.fd.Write, 0, b)
	if v.trying = false; n < len(b) {
		v.unsent = slices.Clone(b[n:])
	}
	return n == len(b)
}

// writeSmall ends each piece with MSG_EOR, after which the kernel adds no later bytes to its
// segment, not even for a retransmission.
func (v *vectored) writeSmall(b []byte) error {
	for len(b) > 0 {
		var n int
		var errno error
		err := v.fd.Write(func(fd uintptr) bool {
			errno = syscall.EINTR
			for errno == syscall.EINTR {
				n, errno = syscall.SendmsgN(int(fd), b[:min(len(b), smallPacket)], nil, nil, syscall.MSG_EOR|syscall.MSG_NOSIGNAL)
			}
			return errno != syscall.EAGAIN
		})
		if err != nil {
			return err
		}
		if errno != nil {
			return os.NewSyscallError("write", errno)
		}
		b = b[n:]
	}
	return nil
}
