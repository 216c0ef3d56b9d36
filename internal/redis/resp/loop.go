// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"io"
	"sync"
	"sync/atomic"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/eventloop"
	"lateral/internal/redis/wire"
)

// loopHandler is a client as its event loop sees it.
//
// The client stays in the loop while another member carries out its forwarded commands, and while its
// writes as the primary, or those that it has read, are committed.
// The goroutine that learns of their outcome writes the replies, and leaves to the loop whatever may block. Meanwhile
// the socket is not read, since the commands are views of the input buffer.
type loopHandler struct {
	c    *client
	conn eventloop.Conn

	// Used by the loop's goroutine alone.
	callStarted bool                // the next turn has to inspect state
	onReply     func([]byte, error) // p.complete, bound once
	onCommit    func(error)         // the same for a commit
	awaited     keyspace.Commit     // by the replies of this turn; see commitWait.leaveToLoop

	commitErr error // the outcome of that commit; set before complete is called

	mu     sync.Mutex // guards the fields below; the client's lock is only tried under it
	state  callState
	paused bool   // conn; only in the state callSent
	reply  []byte // with err, the result of the call; only in the state callReplied
	err    error
}

type callState byte

const (
	callIdle    callState = iota
	callSent              // no reply yet
	callReplied           // the loop has to answer
)

func (p *loopHandler) init(c *client) {
	p.c = c
	p.conn = eventloop.Conn{FD: c.socket.FD(), Handler: p}
}

// Turn reads what the client has sent, and answers it.
func (p *loopHandler) Turn() {
	c := p.c
	switch p.resume() {
	case callSent:
		return
	case callReplied:
		p.serve((*loopHandler).answerReplied)
		return
	}
	err := c.in.Fill(c.socket.NonBlocking())
	switch {
	case err == nil:
		p.serve((*loopHandler).answerRequests)
	case err == rawsock.ErrWouldBlock:
	case err == wire.ErrNoRoom: // it has to wait
		p.conn.Detach()
		p.serveDetached()
	case err == io.EOF && !c.output.empty(): // the client may have closed only its sending side
		p.conn.Detach()
		c.output.drain()
		c.finishConnection()
	default:
		p.leave()
	}
}

func (p *loopHandler) answerRequests() (open bool) { return p.c.serveTurn() }

// serve calls answer under the client's lock. If that takes the client out of the loop, this goroutine
// goes on serving it.
func (p *loopHandler) serve(answer func(*loopHandler) (open bool)) {
	c := p.c
	locked := c.mu.TryLock()
	if locked {
		c.session.SetLoop(&p.conn)
	} else { // messages are being pushed, which may take long
		p.conn.Detach()
		c.mu.Lock()
	}
	open := answer(p)
	inLoop := c.session.InLoop()
	c.session.SetLoop(nil)
	c.mu.Unlock()
	switch {
	case !inLoop && open:
		p.serveDetached()
	case !inLoop:
		c.finishConnection()
	case !open:
		p.leave()
	case c.sender.Pending():
		p.submit()
	case p.awaited.Pending():
		p.replyAfterCommit()
	}
}

// rejoinAfter is the number of turns after which a client that has had to wait returns to a loop, where its writes
// travel with those of others. One that waits all the time pays for that once in so many turns.
const rejoinAfter = 64

func (p *loopHandler) serveDetached() {
	c, turns := p.c, 0
	open := c.serveInGoroutine(func() bool {
		turns++
		return turns >= rejoinAfter && p.isIdle()
	})
	if !open {
		c.finishConnection()
		return
	}
	c.socket.Unregister()
	p.conn.Rejoin()
}

// isIdle reports whether nothing is read or written before the next request.
func (p *loopHandler) isIdle() bool {
	c := p.c
	pushed := c.track.on || c.subscriptions.count > 0 || c.server.monitors.active.Load()
	return !pushed && c.output.empty() && !c.morePipelined()
}

func (p *loopHandler) leave() {
	if p.c.server.stopping() { // end then waits for the client
		p.conn.Dismiss()
		return
	}
	p.conn.Remove()
	p.c.disconnect()
}

// Dismiss answers what the client has sent to another member, and ends its connection.
func (p *loopHandler) Dismiss() {
	c := p.c
	state := p.awaitCall()
	if state == callReplied {
		c.mu.Lock()
		p.answerReplied()
		c.mu.Unlock()
	}
	c.finishConnection()
}

// submit sends the forwarded commands when the other clients have had their turn, together with theirs.
func (p *loopHandler) submit() {
	if p.onReply == nil {
		p.onReply = p.complete
	}
	p.callStarted = true
	p.state = callSent // no call is under way, so no other goroutine uses it
	p.conn.FlushAfterPoll(p.c.sender.Target())
	commit := p.takeCommit()
	if !commit.Pending() {
		p.c.sender.Submit(p.onReply)
		return
	}
	p.conn.FlushAfterPoll(p.c.server.primary)
	p.c.sender.Submit(p.afterBoth(commit))
}

func (p *loopHandler) takeCommit() keyspace.Commit {
	commit := p.awaited
	p.awaited = keyspace.Commit{}
	return commit
}

// afterBoth returns done for forwarded commands that follow replies which wait for a commit.
func (p *loopHandler) afterBoth(commit keyspace.Commit) func([]byte, error) {
	var raw []byte
	var err error
	var ended atomic.Int32
	end := func() {
		both := ended.Add(1) == 2
		if both {
			p.complete(raw, err)
		}
	}
	commit.Notify(func(doubt error) {
		p.commitErr = doubt
		end()
	})
	return func(reply []byte, failure error) {
		raw, err = reply, failure
		end()
	}
}

// replyAfterCommit has the replies sent when the other members have the client's writes.
func (p *loopHandler) replyAfterCommit() {
	if p.onCommit == nil {
		p.onCommit = func(err error) {
			p.commitErr = err
			p.complete(nil, nil)
		}
	}
	commit := p.takeCommit()
	p.callStarted = true
	p.state = callSent
	p.conn.FlushAfterPoll(p.c.server.primary)
	commit.Notify(p.onCommit)
}

// complete is called by any goroutine, and does not block.
func (p *loopHandler) complete(raw []byte, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state != callSent { // awaitCall has given up
		return
	}
	reply := raw
	if target := p.c.sender.Target(); target != nil { // else it was a commit
		reply, err = target.Result(raw, err)
	}
	answered := err == nil && p.commitErr == nil && p.answerAtOnce(reply)
	wasPaused := p.paused
	p.paused = false
	if !answered {
		p.state = callReplied
		p.reply, p.err = reply, err
		p.conn.Wake()
		return
	}
	p.state = callIdle
	if wasPaused {
		p.conn.Resume()
	}
}

// answerAtOnce answers all forwarded commands, or none if that could block.
func (p *loopHandler) answerAtOnce(reply []byte) bool {
	c := p.c
	if !c.output.empty() || c.server.space.WatchingEvents() { // flush would handle the region's events
		return false
	}
	locked := c.mu.TryLock()
	if !locked {
		return false
	}
	defer c.mu.Unlock()
	answered := !c.sender.Pending() || c.sender.TryAnswer(reply)
	if !answered {
		return false
	}
	c.flush()
	if c.closing {
		c.conn.Close() // the loop notices
	}
	return true
}

// resume returns the state of the client's call at the start of a turn, and arranges its next turn.
func (p *loopHandler) resume() callState {
	if !p.callStarted {
		return callIdle
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.callStarted = p.state == callSent
	switch {
	case p.state == callReplied:
		p.conn.Resume()
	case p.state == callSent && !p.paused:
		p.paused = true
		p.conn.Pause()
	}
	return p.state
}

// answerReplied is the turn of a client in the state callReplied.
func (p *loopHandler) answerReplied() (open bool) {
	c := p.c
	c.commit.handleOutcome(p.commitErr)
	p.commitErr = nil
	if c.sender.Pending() {
		c.sender.Answer(p.reply, p.err)
	}
	p.reply = nil
	c.flush()
	c.endPipeline()
	return !c.closing
}

// awaitCall returns when the client's call is no longer under way, or its session has ended. No other
// goroutine uses the client then. The client has left its loop.
func (p *loopHandler) awaitCall() callState {
	if !p.callStarted {
		return callIdle
	}
	ctx := p.c.session.Context()
	p.mu.Lock()
	defer p.mu.Unlock()
	for p.state == callSent && ctx.Err() == nil {
		p.mu.Unlock()
		sleep.For(ctx, time.Millisecond)
		p.mu.Lock()
	}
	if p.state == callSent {
		p.state = callIdle
	}
	return p.state
}
