// SPDX-License-Identifier: Apache-2.0

package resp

import (
	"cmp"
	"io"
	"sync"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/cluster/rawsock"
	"lateral/internal/redis/command"
	"lateral/internal/redis/keyspace"
	"lateral/internal/redis/resp/eventloop"
	"lateral/internal/redis/wire"
)

// A loopHandler serves one client in an event loop; it implements eventloop.Handler.
//
// The client stays in the loop during an asynchronous call: while another host runs its forwarded
// commands, or while writes that it made or read are being committed. The goroutine that receives
// the outcome writes the replies itself, and leaves anything that may block to the loop. The socket
// is not read during the call, because the pending commands point into the input buffer.
type loopHandler struct {
	c    *client
	conn eventloop.Conn
	tls  *rawsock.TLSSocket // nil for a plain connection
	in   io.Reader          // reads the connection without blocking

	// Only the loop's goroutine uses these fields.
	callStarted bool                // an asynchronous call was started, so the next Turn must check its state
	onReply     func([]byte, error) // p.complete, stored to avoid an allocation per call
	onCommit    func(error)         // the callback for a commit, also created only once
	// awaited is the commit that the buffered replies must wait for; see commitWait.leaveToLoop.
	awaited keyspace.Commit
	onPop   func([]byte, error) bool // p.offerPop, also created only once
	// popTimer wakes the loop if an eager pop is not answered promptly.
	popTimer *time.Timer

	commitErr error // the outcome of the awaited commit; set before complete is called

	// mu guards the fields below. While holding it, take client.mu only with TryLock.
	mu     sync.Mutex
	state  callState
	paused bool   // conn.Resume is due when the call finishes; set only in state callSent
	pops   bool   // the call is an eager pop; see tryEagerPop
	reply  []byte // reply and err are the call's result; valid only in state callReplied
	err    error
}

// A callState is the progress of a client's asynchronous call.
type callState byte

const (
	callIdle    callState = iota
	callSent              // waiting for the reply or the commit
	callReplied           // the result has arrived, and the loop must answer the client
	callBlocked           // the call is a pop that has to wait, which the client does outside the loop
)

// init takes over the socket of a client's connection, if an event loop can serve it. It then sets
// c.socket, and replaces c.conn.
func (p *loopHandler) init(c *client) {
	c.socket, _ = c.conn.(*rawsock.Socket)
	if c.socket == nil && c.server.usesLoops() {
		c.socket, p.tls = rawsock.Take(c.conn), rawsock.TakeTLS(c.conn)
	}
	switch {
	case p.tls != nil:
		c.conn, c.socket, p.in = p.tls, p.tls.Socket(), p.tls.NonBlocking()
	case c.socket != nil:
		c.conn, p.in = c.socket, c.socket.NonBlocking()
	default:
		return
	}
	p.c = c
	p.conn = eventloop.Conn{FD: c.socket.FD(), Handler: p}
}

// Turn reads what the client has sent, and answers it.
func (p *loopHandler) Turn() {
	c := p.c
	// Finish any asynchronous call before reading more requests.
	switch p.resume() {
	case callSent:
		return
	case callReplied:
		p.serve((*loopHandler).answerReplied)
		return
	case callBlocked:
		p.serve((*loopHandler).awaitPop)
		return
	}
	moves := p.conn.MoveIfDue()
	if moves {
		return
	}
	err := c.in.Fill(p.in)
	switch {
	case err == nil && p.hasHiddenInput():
		p.serve((*loopHandler).answerOutsideLoop)
	case err == nil:
		p.serve((*loopHandler).answerRequests)
	case err == rawsock.ErrWouldBlock:
	// The client must wait for buffer memory, which it cannot do in the loop.
	case err == wire.ErrNoBufferMemory:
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

func (p *loopHandler) answerOutsideLoop() (open bool) {
	p.c.session.MayWait()
	return p.c.serveTurn()
}

// hasHiddenInput reports whether TLS may hold input that did not fit into the request buffer. The
// loop would not call Turn for that input, because it is no longer in the socket.
func (p *loopHandler) hasHiddenInput() bool { return p.tls != nil && p.tls.Buffered() }

// serve calls answer while holding the client's lock. If answer takes the client out of the loop,
// this goroutine continues to serve the client.
func (p *loopHandler) serve(answer func(*loopHandler) (open bool)) {
	c := p.c
	locked := c.mu.TryLock()
	if locked {
		c.session.SetLoop(&p.conn)
	} else { // Another goroutine holds the lock to push messages, which may take long. Leave the loop before waiting.
		p.conn.Detach()
		c.mu.Lock()
	}
	c.counters.UseLoop(p.conn.LoopNumber())
	readsBefore := c.counters.Reads
	open := answer(p)
	p.conn.NoteTurn(c.counters.Reads-readsBefore, c.sender.Pending() || p.awaited.Pending())
	inLoop := c.session.InLoop()
	c.session.SetLoop(nil)
	c.mu.Unlock()
	// Decide what follows: keep serving outside the loop, close the connection, or start the
	// forwarding or commit wait that the requests have left pending.
	switch {
	case !inLoop && open:
		p.serveDetached()
	case !inLoop:
		c.finishConnection()
	case !open:
		p.leave()
	case c.sender.HasPop():
		p.submitPop()
	case c.sender.Pending():
		p.submit()
	case p.awaited.Pending():
		p.replyAfterCommit()
	}
}

// rejoinAfter is the number of turns (rounds of reading and replying) after which a client that
// left its event loop returns to one, where its writes are batched with those of other clients. A
// client that always has to wait pays for the switch only once in this many turns.
const rejoinAfter = 64

// serveDetached serves a client that has left its loop on the current goroutine, until the
// connection ends or the client can rejoin a loop.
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

// isIdle reports whether the client can return to a loop: it has no pending input or output, and
// expects no pushes.
func (p *loopHandler) isIdle() bool {
	c := p.c
	pushed := c.pubsub.Tracking.On || c.pubsub.Subscriptions() > 0 || c.server.monitors.active.Load()
	return !pushed && c.output.empty() && !c.morePipelined() && !p.hasHiddenInput()
}

func (p *loopHandler) leave() {
	// finishConnection may block at shutdown, so let it run in its own goroutine.
	if p.c.server.stopping() {
		p.conn.Dismiss()
		return
	}
	p.conn.Remove()
	p.c.disconnect()
}

// Dismiss answers the client's outstanding asynchronous call, if any, and finishes the connection.
func (p *loopHandler) Dismiss() {
	c := p.c
	switch p.awaitCall() {
	case callReplied:
		c.mu.Lock()
		p.answerReplied()
		c.mu.Unlock()
	case callBlocked:
		c.mu.Lock()
		p.awaitPop()
		c.mu.Unlock()
	}
	c.finishConnection()
}

// submit starts the asynchronous call for the client's forwarded commands. They are sent after the
// loop has served its other ready clients, in one batch with their commands.
func (p *loopHandler) submit() {
	if p.onReply == nil {
		p.onReply = p.complete
	}
	p.callStarted = true
	// no lock needed: no call is in progress, so no other goroutine uses state
	p.state = callSent
	p.conn.FlushAfterPoll(p.c.sender.Target())
	p.c.sender.Submit(p.onReply)
}

// replyAfterCommit arranges for the client's replies to be sent when the awaited commit finishes.
func (p *loopHandler) replyAfterCommit() {
	if p.onCommit == nil {
		p.onCommit = func(err error) {
			p.commitErr = err
			p.complete(nil, nil)
		}
	}
	commit := p.awaited
	p.awaited = keyspace.Commit{}
	p.callStarted = true
	p.state = callSent
	p.conn.FlushAfterPoll(p.c.server.primary)
	commit.Notify(p.onCommit)
}

// complete receives the result of an asynchronous call. It answers the client directly if it can,
// and otherwise wakes the loop to do so. It may be called from any goroutine, and does not block.
func (p *loopHandler) complete(raw []byte, err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	// In any other state, awaitCall has stopped waiting, because the session was cancelled.
	if p.state == callSent {
		p.completeLocked(raw, err)
	}
}

func (p *loopHandler) completeLocked(raw []byte, err error) {
	reply := raw
	if target := p.c.sender.Target(); target != nil { // Without a target, the call was only a commit.
		reply, err = target.Result(raw, err)
	}
	answered := err == nil && p.commitErr == nil && p.answerAtOnce(reply)
	wasPaused := p.paused
	p.paused, p.pops = false, false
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

// answerAtOnce writes and sends the replies of the finished call. If that could block, it sends
// nothing and returns false.
func (p *loopHandler) answerAtOnce(reply []byte) bool {
	c := p.c
	if !c.output.empty() { // Writing the replies could block.
		return false
	}
	locked := c.mu.TryLock()
	if !locked {
		return false
	}
	defer c.mu.Unlock()
	answered := c.pubsub.TrySettleEvents() && (!c.sender.Pending() || c.sender.TryAnswer(reply))
	if !answered {
		return false
	}
	c.settleReplies()
	c.writeReplies()
	if c.closing {
		c.conn.Close() // the loop notices the closed socket and cleans up
	}
	return true
}

// resume returns the state of the client's call at the start of a turn. It pauses polling of the
// socket while the call is in progress, and resumes polling once the result has arrived.
func (p *loopHandler) resume() callState {
	if !p.callStarted {
		return callIdle
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blockPopLocked()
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

// answerReplied writes the replies of a call in state callReplied. It returns false if the
// connection must be closed.
func (p *loopHandler) answerReplied() (open bool) {
	c := p.c
	if c.sender.Pending() {
		c.sender.Answer(p.reply, p.err)
	} else {
		c.commit.handleOutcome(p.commitErr)
	}
	p.reply, p.commitErr = nil, nil
	c.flush()
	c.endPipeline()
	return !c.closing
}

// awaitCall waits until the client's call has finished or its session is cancelled. Afterwards no
// other goroutine uses the client. The client must have left its loop.
func (p *loopHandler) awaitCall() callState {
	if !p.callStarted {
		return callIdle
	}
	ctx := p.c.session.Context()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.blockPopLocked()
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

// A blocking pop that will probably find an item is an asynchronous call of the client's event loop,
// like a plain pop; see forward.Sender.AddPop. The client leaves the loop to wait for an item only
// if the reply does not come within eagerPopTime, or if its socket becomes readable, as it does when
// the client hangs up.

// eagerPopTime is how long a pop may be unanswered before its client counts as blocked. Until then
// the pop's timeout does not expire, and CLIENT UNBLOCK does not find the client.
const eagerPopTime = 20 * time.Millisecond

// tryEagerPop leaves a blocking pop pending for the event loop, if it is the client's only unanswered
// request and will probably find an item.
func (c *client) tryEagerPop(cmd *command.Command, args [][]byte) (pending bool) {
	alone := !c.morePipelined() && !c.session.WritePermit.Uncommitted()
	possible := alone && c.session.InLoop() && c.replyMode == replyOn && c.mayLeavePending()
	return possible && c.sender.AddPop(c.server.primary, cmd, args, !c.server.host.IsLight())
}

// submitPop starts the asynchronous call for the client's pending pop.
func (p *loopHandler) submitPop() {
	// The timer may still fire for an earlier pop, so the lock is needed.
	p.mu.Lock()
	p.callStarted, p.state, p.pops = true, callSent, true
	p.mu.Unlock()
	limit := cmp.Or(time.Duration(p.c.server.eagerPopTime.Load()), eagerPopTime)
	if p.popTimer == nil {
		p.onPop = p.offerPop
		p.popTimer = time.AfterFunc(limit, p.wakeIfPopping)
	} else {
		p.popTimer.Reset(limit)
	}
	p.conn.FlushAfterPoll(p.c.server.primary)
	p.c.sender.SubmitPop(p.onPop)
}

// offerPop completes the call of a pop, unless the client has left the loop to wait for the result.
// It may be called from any goroutine, and does not block.
func (p *loopHandler) offerPop(raw []byte, err error) (taken bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	taken = p.pops
	if taken {
		p.completeLocked(raw, err)
	}
	return taken
}

func (p *loopHandler) wakeIfPopping() {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.pops {
		p.paused = true // If the result arrives before the next turn, polling must return to normal.
		p.conn.Wake()
	}
}

// blockPopLocked makes an unanswered pop a blocked one. The caller must then call awaitPop.
func (p *loopHandler) blockPopLocked() {
	if p.pops {
		p.state, p.pops, p.paused = callBlocked, false, false
	}
}

// awaitPop waits outside the loop for a call in state callBlocked, and answers it. It returns false
// if the connection must be closed.
func (p *loopHandler) awaitPop() (open bool) {
	c := p.c
	c.sender.AwaitPop()
	c.flush()
	c.endPipeline()
	return !c.closing
}
