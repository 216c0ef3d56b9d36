// SPDX-License-Identifier: Apache-2.0

package link

import (
	"net"
	"sync/atomic"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

// sendQueueSize returns how many bytes written to conn the peer's kernel has not acknowledged, and how
// many of these have not been sent yet. ok is false if conn is not a TCP socket.
func sendQueueSize(conn net.Conn) (unacked, unsent int, ok bool) {
	raw := rawConn(conn)
	if raw == nil {
		return 0, 0, false
	}
	var err error
	cerr := raw.Control(func(fd uintptr) {
		if unacked, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQ); err == nil {
			unsent, err = unix.IoctlGetInt(int(fd), unix.SIOCOUTQNSD)
		}
	})
	return unacked, unsent, cerr == nil && err == nil
}

// unansweredFor returns the time since the peer's kernel last sent anything, if this kernel is repeating
// data or window probes in vain. Otherwise it returns 0.
func unansweredFor(conn net.Conn) (d time.Duration) {
	if raw := rawConn(conn); raw != nil {
		raw.Control(func(fd uintptr) {
			// A single probe may just be in flight.
			if info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO); err == nil && (info.Retransmits > 0 || info.Probes > 1) {
				d = time.Duration(info.Last_ack_recv) * time.Millisecond
			}
		})
	}
	return d
}

// enlargeReceiveBuffer makes the kernel use the largest receive buffer (net.ipv4.tcp_rmem) from the start. By
// default the buffer grows with the rate at which the process reads, so it does not grow when the
// process is starved of CPU time and needs it most.
//
// Raising SO_RCVLOWAT, the amount of data that wakes a reader, enlarges the buffer as a side
// effect. The second call restores the threshold and leaves the buffer large. SO_RCVBUF is not used
// because its maximum (net.core.rmem_max) is smaller, and because it disables automatic tuning.
func enlargeReceiveBuffer(conn net.Conn) {
	if raw := rawConn(conn); raw != nil {
		raw.Control(func(fd uintptr) {
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1<<30)
			unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_RCVLOWAT, 1)
		})
	}
}

func rawConn(conn net.Conn) syscall.RawConn {
	if sc, ok := conn.(syscall.Conn); ok {
		if raw, err := sc.SyscallConn(); err == nil {
			return raw
		}
	}
	return nil
}

// newQuickAckReader returns a reader that acknowledges received data at once, and adds the bytes read to
// count. The kernel clears TCP_QUICKACK, so the reader sets it again after every read.
func newQuickAckReader(conn net.Conn, count *atomic.Int64) *quickAckReader {
	return &quickAckReader{conn: conn, raw: rawConn(conn), count: count}
}

type quickAckReader struct {
	conn  net.Conn
	raw   syscall.RawConn // nil: not a TCP socket
	count *atomic.Int64
}

func (p *quickAckReader) Read(b []byte) (int, error) {
	n, err := p.conn.Read(b)
	p.count.Add(int64(n))
	if n > 0 && p.raw != nil {
		p.raw.Control(func(fd uintptr) { unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_QUICKACK, 1) })
	}
	return n, err
}
