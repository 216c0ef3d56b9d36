// SPDX-License-Identifier: Apache-2.0

package link

import (
	"net"
	"testing"

	"golang.org/x/sys/unix"
)

// accepted returns how many bytes can be written to a TCP connection whose receiver never reads. If
// wide is set, the receive buffer is enlarged first.
func accepted(t *testing.T, wide bool) (n int) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	from, err := net.Dial("tcp", ln.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer from.Close()
	from.(*net.TCPConn).SetWriteBuffer(64 << 10)
	to, err := ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	defer to.Close()
	if wide {
		enlargeReceiveBuffer(to)
	}
	raw, err := from.(*net.TCPConn).SyscallConn()
	if err != nil {
		t.Fatal(err)
	}
	if err := raw.Control(func(fd uintptr) { n = fill(t, int(fd)) }); err != nil {
		t.Fatal(err)
	}
	return n
}

// fill writes to a non-blocking socket until it stays full or has taken 4 MiB, and returns the
// bytes written. It uses poll, because a write deadline could also expire while this process is
// descheduled.
func fill(t *testing.T, fd int) (n int) {
	const fullAfterMillis = 300
	for b := make([]byte, 32<<10); n < 4<<20; {
		ready, err := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLOUT}}, fullAfterMillis)
		if err == nil && ready == 0 {
			break
		}
		written := 0
		if err == nil {
			written, err = unix.Write(fd, b)
		}
		if err != nil && err != unix.EINTR && err != unix.EAGAIN {
			t.Fatal(err)
		}
		n += max(written, 0)
	}
	return n
}

// enlargeReceiveBuffer at least doubles how much a connection can receive before it is first read.
func TestEnlargeReceiveBuffer(t *testing.T) {
	before, after := accepted(t, false), accepted(t, true)
	t.Logf("%d bytes, widened %d", before, after)
	if after < 2*before {
		t.Errorf("buffered %d bytes by default and %d when enlarged, want at least double", before, after)
	}
}
