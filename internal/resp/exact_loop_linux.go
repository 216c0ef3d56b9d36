// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"lateral/internal/exact"
	"lateral/internal/sleep"
	"lateral/internal/valuecodec"
)

// A leaderCall lets a client stay in its event loop while the leader of an exact region works.
// The goroutine that learns of the commit writes the answers. It leaves to the loop whatever may
// block. Meanwhile the socket is not read, since the units refer to the input buffer.
type leaderCall struct {
	begun bool                // owned by the loop: its next turn must look at state
	done  func([]byte, error) // one closure for all calls

	mu      sync.Mutex // guards the fields below
	state   callState
	ignored bool // epoll does not report the socket
	reply   []byte
	err     error
}

type callState byte

const (
	callOver    callState = iota
	callSent              // no reply yet
	callReplied           // the loop has to answer
)

// submit sends the forwarded commands of a client with the loop's next drive.
func (l *loop) submit(c *client) {
	k, r := &c.call, c.forwarded.to
	if k.done == nil {
		k.done = func(reply []byte, err error) { l.complete(c, reply, err) }
	}
	k.begun, k.state = true, callSent
	if !slices.Contains(l.submitted, r) {
		l.submitted = append(l.submitted, r)
	}
	request, slow := c.encodeUnits(r, c.forwarded.units)
	r.exact.Submit(request, slow, k.done)
}

func (l *loop) drive() {
	for _, r := range l.submitted {
		r.exact.Group.Drive()
	}
	l.submitted = l.submitted[:0]
}

func (l *loop) watch(c *client, events uint32) {
	unix.EpollCtl(l.ep, unix.EPOLL_CTL_MOD, c.sock.fd, &unix.EpollEvent{Events: events, Fd: int32(c.sock.fd)})
}

// complete is called by any goroutine, and does not block.
func (l *loop) complete(c *client, reply []byte, err error) {
	k := &c.call
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.state != callSent { // the loop has ended
		return
	}
	if k.reply, k.err = c.forwarded.to.exact.Result(reply, err); k.err != nil || !c.answerAtOnce(k.reply) {
		k.state, k.ignored = callReplied, false
		l.watch(c, unix.EPOLLIN|unix.EPOLLOUT) // gives it a turn as soon as it can take an answer
		return
	}
	if k.state, k.reply = callOver, nil; k.ignored {
		k.ignored = false
		l.watch(c, unix.EPOLLIN)
	}
}

// answerAtOnce answers all forwarded commands, or none if anything else is to be done.
func (c *client) answerAtOnce(reply []byte) bool {
	if len(reply) >= flushAt || !c.output.empty() || !c.mu.TryLock() {
		return false
	}
	defer c.mu.Unlock()
	outcomes := make([]outcome, 0, 2)
	for r := (valuecodec.Reader{Rest: text(reply)}); r.Rest != ""; {
		o := readOutcome(&r)
		if outcomes = append(outcomes, o); len(o.retry)+len(o.publish) > 0 {
			return false
		}
	}
	if len(outcomes) != len(c.forwarded.units) || c.f.watchers.all.Load() != nil {
		return false
	}
	for i := range outcomes {
		c.deliver(c.forwarded.to, &outcomes[i])
	}
	if c.forwarded.reset(); !c.flush() {
		c.conn.Close() // the loop notices
	}
	return true
}

// resume is called when a client that has begun a call has a turn.
func (l *loop) resume(c *client) callState {
	k := &c.call
	k.mu.Lock()
	defer k.mu.Unlock()
	switch k.begun = k.state == callSent; {
	case k.state == callReplied:
		l.watch(c, unix.EPOLLIN)
	case k.state == callSent && !k.ignored:
		k.ignored = true
		l.watch(c, unix.EPOLLONESHOT) // a hang-up cannot be masked otherwise
	}
	return k.state
}

// answerReplied is the turn of a client in the state callReplied.
func (c *client) answerReplied() bool {
	k, r := &c.call, c.forwarded.to
	if c.writes(r); errors.Is(k.err, exact.ErrNoHandler) {
		k.err = nil // sendUnits repeats all
	}
	c.sendUnits(r, c.answerUnits(r, c.forwarded.units, valuecodec.Reader{Rest: text(k.reply)}, k.err))
	k.reply = nil
	c.forwarded.reset()
	return c.flush() && !c.ending
}

// await returns when the call that a client has begun is no longer under way, or ctx has ended. No
// other goroutine uses the client then. The client has left its loop.
func (k *leaderCall) await(ctx context.Context) callState {
	if !k.begun {
		return callOver
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	for k.state == callSent && ctx.Err() == nil {
		k.mu.Unlock()
		sleep.For(ctx, time.Millisecond)
		k.mu.Lock()
	}
	if k.state == callSent {
		k.state = callOver
	}
	return k.state
}
