// SPDX-License-Identifier: Apache-2.0

package rawsock

import (
	"net"

	"golang.org/x/sys/unix"
)

// withDescriptor calls use with the descriptor of a plain socket, unless conn is none or is closed.
func withDescriptor(conn net.Conn, use func(fd uintptr)) {
	if s, ok := conn.(*Socket); ok {
		use(uintptr(s.fd))
	} else if raw := descriptorOf(conn); raw != nil {
		raw.Control(use)
	}
}

func socketHungUp(conn net.Conn) (closed bool) {
	withDescriptor(conn, func(fd uintptr) {
		polled := []unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}
		unix.Poll(polled, 0) // a failure reports no event
		closed = polled[0].Revents != 0
	})
	return closed
}

// A hangUpPoller is an epoll instance that reports only hang-ups. A socket stays in it until the socket
// is closed, so a worker's next wait costs one system call.
type hangUpPoller struct {
	epoll  int
	open   bool
	events [64]unix.EpollEvent
}

// arm asks for one event when a socket hangs up.
func (p *hangUpPoller) arm(conn net.Conn) (fd int32, armed bool) {
	withDescriptor(conn, func(socket uintptr) {
		if !p.open {
			epoll, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
			if err != nil {
				return
			}
			p.epoll, p.open = epoll, true
		}
		fd = int32(socket)
		event := unix.EpollEvent{Events: unix.EPOLLRDHUP | unix.EPOLLONESHOT, Fd: fd}
		armed = unix.EpollCtl(p.epoll, unix.EPOLL_CTL_MOD, int(fd), &event) == nil ||
			unix.EpollCtl(p.epoll, unix.EPOLL_CTL_ADD, int(fd), &event) == nil
	})
	return fd, armed
}

func (p *hangUpPoller) poll(report func(fd int32)) {
	for n := len(p.events); n == len(p.events); {
		n, _ = EpollReady(p.epoll, p.events[:]) // without a timeout, the call cannot be interrupted
		for _, event := range p.events[:n] {
			report(event.Fd)
		}
	}
}

func (p *hangUpPoller) close() {
	if p.open {
		unix.Close(p.epoll)
	}
}
