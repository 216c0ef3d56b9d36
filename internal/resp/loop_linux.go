// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"errors"
	"io"
	"maps"
	"os"
	"runtime"
	"slices"
	"sync"
	"syscall"
	"unsafe"

	"golang.org/x/sys/unix"

	"lateral/internal/busypoll"
)

// loops serve plain sockets by a few goroutines, as Redis does by one thread. With a goroutine
// per connection, clients that send one request and wait for its answer cost twice the CPU:
// for every request the goroutine is parked, woken, and reads once in vain.
//
// Anything that takes long (a peer's answer, a client that does not read, a large scan) would
// delay the other clients of a loop. The goroutine that begins such work therefore stays with
// that client for the rest of the connection, and another goroutine continues the loop: the
// leader/followers pattern (Schmidt et al. 2000), except that no goroutine returns.
type loops struct {
	f    *Front
	once sync.Once
	all  []*loop
	wg   sync.WaitGroup // of the goroutines of loops and of those that stayed with a client

	mu    sync.Mutex // guards the fields below
	next  int
	ended bool
}

// A loop is an epoll instance and the clients that it watches. One goroutine at a time runs
// it.
type loop struct {
	of    *loops
	file  *os.File // outer, watched by Go's own poller: waiting for it blocks no thread
	raw   syscall.RawConn
	ep    int
	outer int // an instance that watches only ep; see mute

	mu      sync.Mutex      // guards clients; taken after that of loops
	clients map[int]*client // by descriptor

	events [maxBatch]unix.EpollEvent
	at, n  int // not handled yet: events[at:n]
	busy   int // polls since the last empty one
	muted  bool
	crowd  crowd

	gathered  gathered
	submitted []*region // exact regions that have requests since the last drive
}

func (ls *loops) init(f *Front) { ls.f = f }

// open makes the loops when the first connection comes. If epoll fails, every connection has
// its own goroutine.
func (ls *loops) open() {
	for range (runtime.GOMAXPROCS(0) + 1) / 2 {
		l, err := newLoop(ls)
		if err != nil {
			ls.f.c.Logger.Warn("epoll failed: each RESP client has its own goroutine", "error", err)
			break
		}
		l.crowd.mayPause = runtime.GOMAXPROCS(0) > 1
		ls.all = append(ls.all, l)
		ls.wg.Go(l.run)
	}
}

func newLoop(of *loops) (*loop, error) {
	ep, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	outer, err := unix.EpollCreate1(unix.EPOLL_CLOEXEC)
	if err != nil {
		unix.Close(ep)
		return nil, os.NewSyscallError("epoll_create1", err)
	}
	failed := errors.Join(unix.SetNonblock(outer, true), unix.EpollCtl(outer, unix.EPOLL_CTL_ADD, ep, &unix.EpollEvent{Events: unix.EPOLLIN}))
	l := &loop{of: of, file: os.NewFile(uintptr(outer), "epoll"), ep: ep, outer: outer, clients: map[int]*client{}}
	if l.raw, err = l.file.SyscallConn(); err != nil || failed != nil {
		l.file.Close()
		unix.Close(ep)
		return nil, errors.Join(failed, err)
	}
	return l, nil
}

// add gives a client to a loop. It returns false if the client needs its own goroutine.
func (ls *loops) add(c *client) bool {
	if c.sock == nil {
		return false
	}
	ls.once.Do(ls.open)
	ls.mu.Lock()
	defer ls.mu.Unlock()
	if ls.ended || len(ls.all) == 0 {
		return false
	}
	l := ls.all[ls.next%len(ls.all)]
	ls.next++
	l.mu.Lock()
	defer l.mu.Unlock()
	l.clients[c.sock.fd] = c
	err := unix.EpollCtl(l.ep, unix.EPOLL_CTL_ADD, c.sock.fd, &unix.EpollEvent{Events: unix.EPOLLIN, Fd: int32(c.sock.fd)})
	if err != nil {
		delete(l.clients, c.sock.fd)
	}
	return err == nil
}

// close ends the loops and the connections of their clients, and waits for all goroutines that serve
// them.
func (ls *loops) close() {
	ls.mu.Lock()
	ls.ended = true
	ls.mu.Unlock()
	ls.once.Do(func() {}) // no loops are opened from now on
	for _, l := range ls.all {
		l.file.Close()
	}
	ls.wg.Wait()
	for _, l := range ls.all {
		unix.Close(l.ep)
	}
}

// The loop yields the processor after every busyPolls polls, so that other goroutines run,
// such as those that send writes to peers.
const busyPolls = 16

// run serves the clients that can be read from.
func (l *loop) run() {
	poll := l.poll
	for {
		for l.at < l.n {
			fd := int(l.events[l.at].Fd)
			l.at++
			if c := l.client(fd); c != nil && !l.turn(c) {
				return
			}
		}
		l.drive()
		l.tellInTime()
		if l.busy++; l.busy%busyPolls == 0 {
			runtime.Gosched()
		}
		l.at, l.n = 0, 0
		switch err := l.raw.Read(poll); {
		case errors.Is(err, os.ErrDeadlineExceeded): // the deadline of gathered writes
		case err != nil:
			l.end()
			return
		}
	}
}

// poll asks epoll which sockets can be read; false: wait for one. Spinning for 64 polls before
// that does not make unpipelined clients faster.
func (l *loop) poll(uintptr) bool {
	n, _, err := unix.RawSyscall6(unix.SYS_EPOLL_PWAIT, uintptr(l.ep), uintptr(unsafe.Pointer(&l.events)), maxBatch, 0, 0, 0)
	if err != 0 {
		return true
	}
	if l.n = int(n); n == 0 {
		if l.crowd.pause(l.muted) {
			return true
		}
		if l.busy = 0; l.muted {
			l.mute(false)
			return true // poll again: the kernel need not report what arrived just before
		}
		busypoll.Wait(l.ep)
	} else if l.busy+l.n >= muteFrom {
		l.mute(true)
	}
	return n > 0
}

// muteFrom is the number of sockets or polls in a row from which muting pays for its two calls.
const muteFrom = 8

// mute hides a busy loop from Go's poller. Otherwise each request would wake an idle thread that
// finds nothing to do, which takes a tenth of the CPU time.
func (l *loop) mute(muted bool) {
	if muted == l.muted {
		return
	}
	event := unix.EpollEvent{Events: unix.EPOLLIN}
	if l.muted = muted; muted {
		event.Events = 0
	}
	unix.EpollCtl(l.outer, unix.EPOLL_CTL_MOD, l.ep, &event) // allocates nothing, and both are open during a poll
}

func (l *loop) client(fd int) *client {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.clients[fd]
}

// turn reads what a client has sent and answers it. It returns false if another goroutine runs
// the loop by then.
func (l *loop) turn(c *client) bool {
	if l.crowd.served(c.sock); c.call.begun {
		switch l.resume(c) {
		case callSent:
			return true
		case callReplied:
			return l.serve(c, (*client).answerReplied)
		}
	}
	switch err := c.in.Fill((*quick)(c.sock)); err {
	case nil:
		return l.serve(c, (*client).turn)
	case errNotYet:
		return true
	default:
		if err != io.EOF || c.output.empty() {
			l.leave(c)
			return true
		}
		l.pass(c) // the client may have closed only its sending side
		c.output.drain()
		c.end()
		l.of.f.leave(c)
		return false
	}
}

func (l *loop) serve(c *client, turn func(*client) (ok bool)) (leads bool) {
	if c.mu.TryLock() {
		c.loop = l
	} else { // pushed messages wait until the request is complete
		l.pass(c)
		c.mu.Lock()
	}
	ok := turn(c)
	leads = c.loop == l
	c.loop = nil
	c.mu.Unlock()
	switch {
	case leads && !ok:
		l.leave(c)
	case leads && len(c.forwarded.units) > 0:
		l.submit(c)
	case !leads && ok:
		c.converse()
		fallthrough
	case !leads:
		c.end()
		l.of.f.leave(c)
	}
	return leads
}

// pass starts another goroutine that continues the loop. The caller's stays with the client.
func (l *loop) pass(c *client) {
	l.tell()
	l.drop(c)
	l.of.wg.Go(l.run)
}

// drop removes a client from the loop.
func (l *loop) drop(c *client) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.clients, c.sock.fd)
	unix.EpollCtl(l.ep, unix.EPOLL_CTL_DEL, c.sock.fd, nil)
}

func (l *loop) leave(c *client) {
	l.drop(c)
	if l.of.f.stopping() { // end then waits for the client
		l.of.wg.Go(func() { l.dismiss(c) })
		return
	}
	c.disconnect()
	l.of.f.leave(c)
}

// dismiss answers what a client has sent to a leader, and ends its connection.
func (l *loop) dismiss(c *client) {
	if c.call.await(c.ctx) == callReplied {
		c.mu.Lock()
		c.answerReplied()
		c.mu.Unlock()
	}
	c.end()
	l.of.f.leave(c)
}

// end ends the connections of all clients of the loop.
func (l *loop) end() {
	l.tell()
	l.of.mu.Lock()
	l.of.ended = true // no clients are added from now on
	l.of.mu.Unlock()
	l.mu.Lock()
	all := slices.Collect(maps.Values(l.clients))
	l.mu.Unlock()
	for _, c := range all {
		l.drop(c)
		l.of.wg.Go(func() { l.dismiss(c) })
	}
}

func (ls *loops) watched() (clients, all int) {
	ls.mu.Lock()
	defer ls.mu.Unlock()
	for _, l := range ls.all {
		l.mu.Lock()
		clients += len(l.clients)
		l.mu.Unlock()
	}
	return clients, len(ls.all)
}
