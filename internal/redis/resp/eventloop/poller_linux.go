// SPDX-License-Identifier: Apache-2.0

package eventloop

import (
	"errors"
	"os"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"lateral/internal/cluster/rawsock"
)

// A poller is an epoll instance. Go's own poller watches it, so waiting for it blocks no thread.
type poller struct {
	inner int // watches the sockets
	outer int // watches only inner; see setMuted
	file  *os.File
	raw   syscall.RawConn         // of file, which owns outer
	try   func(uintptr) (ok bool) // p.poll, bound once

	// Used by the goroutine that runs the loop.
	events  [maxEvents]unix.EpollEvent
	pending []unix.EpollEvent // of events; not handled yet
	busy    int               // waits since the last empty poll
	muted   bool
}

const maxEvents = 32

func newPoller() (*poller, error) {
	inner, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	outer, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		unix.Close(inner)
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	blockErr := unix.SetNonblock(outer, true) // or Go's poller would not take it
	addErr := unix.EpollCtl(outer, unix.EPOLL_CTL_ADD, inner, &unix.EpollEvent{Events: unix.EPOLLIN})
	p := &poller{inner: inner, outer: outer, file: os.NewFile(uintptr(outer), "epoll")}
	p.raw, err = p.file.SyscallConn()
	if err := errors.Join(blockErr, addErr, err); err != nil {
		p.interrupt()
		p.close()
		return nil, err
	}
	p.try = p.poll
	return p, nil
}

var interests = [...]uint32{
	readable:           unix.EPOLLIN,
	readableOrWritable: unix.EPOLLIN | unix.EPOLLOUT,
	never:              unix.EPOLLONESHOT, // a hang-up cannot be masked otherwise
}

func (p *poller) add(fd int) error {
	return unix.EpollCtl(p.inner, unix.EPOLL_CTL_ADD, fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(fd)})
}

// modify fails only for a socket that has left, which needs no more turns.
func (p *poller) modify(fd int, i interest) {
	unix.EpollCtl(p.inner, unix.EPOLL_CTL_MOD, fd, &unix.EpollEvent{Events: interests[i], Fd: int32(fd)})
}

func (p *poller) remove(fd int) { unix.EpollCtl(p.inner, unix.EPOLL_CTL_DEL, fd, nil) }

// next takes a socket that the last wait has found ready.
func (p *poller) next() (fd int, ok bool) {
	if len(p.pending) == 0 {
		return 0, false
	}
	fd = int(p.pending[0].Fd)
	p.pending = p.pending[1:]
	return fd, true
}

// wait returns when sockets may be ready, at the deadline, or after interrupt.
func (p *poller) wait() error {
	p.busy++
	return p.raw.Read(p.try)
}

func (p *poller) busyPolls() int { return p.busy }

// poll asks which sockets are ready; false: wait for one. Spinning for 64 polls before that does not
// make unpipelined clients faster.
func (p *poller) poll(uintptr) bool {
	n, err := rawsock.EpollReady(p.inner, p.events[:])
	if err != nil { // a signal
		return true
	}
	p.pending = p.events[:n]
	if n > 0 {
		if p.busy+n >= muteFrom {
			p.setMuted(true)
		}
		return true
	}
	p.busy = 0
	if p.muted {
		p.setMuted(false)
		return true // poll again: the kernel need not report what arrived just before
	}
	rawsock.BusyPoll(p.inner)
	return false
}

// muteFrom is the number of sockets or polls in a row from which muting pays for its two calls.
const muteFrom = 8

// setMuted hides a busy loop from Go's poller. Otherwise each request would wake an idle thread that
// finds nothing to do, which takes a tenth of the CPU time.
func (p *poller) setMuted(muted bool) {
	if muted == p.muted {
		return
	}
	p.muted = muted
	event := unix.EpollEvent{Events: unix.EPOLLIN}
	if muted {
		event.Events = 0
	}
	unix.EpollCtl(p.outer, unix.EPOLL_CTL_MOD, p.inner, &event) // allocates nothing, and both are open during a poll
}

func (p *poller) setDeadline(t time.Time) { p.file.SetReadDeadline(t) }

// interrupt makes every wait fail. Sockets can still be removed until close.
func (p *poller) interrupt() { p.file.Close() }

func (p *poller) close() { unix.Close(p.inner) }
