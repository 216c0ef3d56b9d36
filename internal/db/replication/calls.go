// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// This file follows a forwarded request on its origin, the host whose client sent the command:
//
//  1. Submit queues a Call, and Flush sends the queued calls to the primary in one packet.
//  2. The primary runs the request (executor.go), and sends its log and a reply.
//  3. handleReply stores the reply, together with the log position that the reply depends on.
//  4. deliverAnswered passes the reply to the caller once this host has applied the log up to that
//     position and, for a durable database, synced it. The client can therefore read its own write
//     from this host's memory.
//
// A request that the primary has not run is sent again. If the link to the primary closes first, the
// outcome is unknown; calls_failover.go finds it out.

// A Call is a request to the primary, as seen by its origin (the host that sends it). Until it
// finishes, it is either in Calls.waiting or in Calls.sent.
type Call struct {
	service Service
	payload []byte
	pooled  bool // payload comes from borrow.Take
	done    func(reply []byte, err error)

	since     time.Time // when the wait for a primary began
	withdrawn bool
	blocks    bool // the call comes from Park
	held      bool // the call must wait for a later batch; see calls_failover.go
	declines  int  // how many times a primary had no memory for the request
	// expires is the time after which the call fails with ErrWithdrawn instead of being sent. Zero
	// means no limit.
	expires time.Time
	// client is the connection whose end withdraws the call, or nil; see calls_hangups.go.
	client       net.Conn
	forgetClient func()
	// prompt is true until the first chance to send a request that has just arrived. That attempt is made even
	// if the client has hung up, because it may have closed only its sending side.
	prompt bool

	callAttempt
}

// A callAttempt is the state of one transmission of a call. Each retry gets a new id.
type callAttempt struct {
	id          uint64
	to          *member // the primary; nil if that is this host
	link        Link    // nil if the link has closed, or if to is nil
	epochNumber uint64
	// gaps is followState.gaps at send time. If that counter has changed since, this host may have
	// missed the request's outcome in the log.
	gaps uint64
	at   time.Time
	// notBefore is an index in the log of the epoch epochNumber. If the request has run at all, it
	// ran after this index.
	notBefore uint64

	// parked is true if this host is the primary, and has left the request waiting, as for BLPOP.
	parked   bool
	ran      bool // this host has applied the log record that says the request has run
	answered bool // the request is committed, and waits in Calls.answered
	hasReply bool
	relaxed  bool // the reply does not wait for this host's next sync
	reply    string
	position uint64 // the log index that this host must apply before it delivers the reply
}

// Calls is the origin's side of requests. It sends each request to the primary, retries until the
// request has run exactly once, and delivers the reply. core.mu guards its fields.
type Calls struct {
	core       *core
	stalls     *Stalls
	memberList *MemberList
	probes     *probes
	syncs      *Syncs
	lead       *Lead

	flushes sharedFlush            // needs no lock
	tenure  atomic.Pointer[tenure] // nil while there is no active primary

	importWait atomic.Int64 // a time.Duration; see LimitWaitForImport

	lastID uint64
	// waiting holds the calls that still have to be sent, and sent holds the calls in flight, by
	// attempt id.
	waiting []*Call
	sent    map[uint64]*Call
	// answered holds the calls in sent that have a reply, and wait for the log to reach their
	// position.
	answered []*Call
	// logged holds the calls whose reply has arrived in the log but not yet in a reply message, in
	// log order.
	logged []loggedCall
	// orphans holds the calls in flight whose link has closed, until this host asks the primary
	// whether they have run.
	orphans []*Call
	buffer  []byte
	watched int // the number of unfinished calls that have a client

	// releasing is true while a request of releaseIfDropped is in progress.
	releasing  bool
	reblocking reblocking

	ended       uint64 // the number of attempts that have ended
	confirmedAt time.Time

	readOnly [services]func(payload string) bool // see SetReadOnly; nil means that any request of the service may write
}

var (
	// ErrWithdrawn is the result of a call that was withdrawn before it had any effect.
	ErrWithdrawn = errors.New("the request was withdrawn")
	// ErrUnsuited is the result of a call that the primary has declined, for example because it has
	// no handler for the service.
	ErrUnsuited = errors.New("the primary cannot run this request; give its database the same mode on all hosts")
	// ErrImporting is the result of a call that has waited too long for an import; see LimitWaitForImport.
	ErrImporting = fmt.Errorf("%w: an import is loading it", cache.ErrLoading)

	errOutcomeLost = fmt.Errorf("%w: the link with the primary closed before the reply arrived", cache.ErrInDoubt)
	// errOutcomeOverdue fails a call that was in flight when this host lost its primary.
	errOutcomeOverdue = fmt.Errorf("%w: no primary has reported its outcome within %v", cache.ErrInDoubt, maxNoPrimaryWait)
	// errLogSkipped accompanies the reply to a barrier if this host did not wait until it had
	// applied the log up to the barrier; see abandonBarriers.
	errLogSkipped = errors.New("the replica is doing a full sync")
)

// Submit queues a request for the primary, which will run it at most once. The request is sent by
// the next Flush, or as soon as there is a primary. Submit retains the payload.
//
// done may be called on any goroutine, and must neither block nor modify the reply. After any error
// other than cache.ErrInDoubt, the request has had no effect.
func (cs *Calls) Submit(s Service, payload []byte, done func(reply []byte, err error)) *Call {
	return cs.submit(&Call{service: s, payload: payload, done: done, since: time.Now()})
}

// Try submits a request for a caller that cannot notice when its client disconnects. If the request
// cannot be sent within maxTryWait, it fails with ErrWithdrawn, and the caller retries with Block.
// The payload must come from borrow.Take, and Try takes ownership of it.
func (cs *Calls) Try(s Service, payload []byte, done func(reply []byte, err error)) {
	now := time.Now()
	cs.submit(&Call{service: s, payload: payload, pooled: true, done: done, since: now, expires: now.Add(maxTryWait)})
}

// maxTryWait is how long Try waits for a primary. It is longer than a planned handover, and shorter
// than the timeout of a client.
const maxTryWait = 100 * time.Millisecond

// isExpired reports whether a call must no longer be sent.
func (c *Call) isExpired(now time.Time) bool {
	return (c.withdrawn && !c.prompt) || (!c.expires.IsZero() && now.After(c.expires))
}

func (cs *Calls) submit(c *Call) *Call {
	cs.core.mu.Lock()
	closed := cs.core.closed
	if !closed {
		cs.waiting = append(cs.waiting, c)
		cs.watchClient(c)
	}
	cs.core.mu.Unlock()
	if closed {
		c.done(nil, cache.ErrClosed)
	}
	return c
}

// Flush sends the submitted requests and, on the primary, the log records that pending commits are
// waiting for.
func (cs *Calls) Flush() {
	cs.lead.flushLog()
	cs.sendSubmitted()
}

func (cs *Calls) sendSubmitted() {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	cs.sendWaiting(time.Now())
	if len(cs.waiting) > 0 {
		cs.core.wake()
	}
}

// withdraw prevents a call from being sent again, and asks the primary to drop it if it is in
// flight. It returns true if the call was still waiting to be sent; done is then never called.
func (cs *Calls) withdraw(c *Call) (unsent bool) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	c.withdrawn = true
	i := slices.Index(cs.waiting, c)
	if i >= 0 {
		cs.waiting = slices.Delete(cs.waiting, i, i+1)
		cs.unwatchClient(c)
		return true
	}
	if cs.sent[c.id] == c {
		cs.sendWithdrawal(c)
	}
	return false
}

func (cs *Calls) sendWithdrawal(c *Call) {
	switch {
	case c.to == nil:
		cs.core.queue.push(executorJob{withdraw: requestKey{id: c.id}})
	case c.link != nil:
		c.link.Send(binary.AppendUvarint([]byte{withdrawMessage}, c.id), true)
	}
}

// noteParkedLocally records that this host, as the primary, has parked its own call. The time that
// a call is parked does not count as waiting for a primary.
func (cs *Calls) noteParkedLocally(id uint64) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	if c := cs.sent[id]; c != nil {
		c.parked = true
	}
}

// retryAfter is the pause before a request is sent again to the same primary that did not run it.
const retryAfter = 10 * time.Millisecond

// sendWaiting sends the waiting calls to the active primary, which may be this host. Calls that
// cannot be sent yet stay in cs.waiting, and so do expired calls, which reconcile fails.
func (cs *Calls) sendWaiting(now time.Time) {
	var to *member
	epochNumber := cs.core.state.EpochNumber
	if cs.memberList.primaryActs() {
		to, epochNumber = cs.memberList.primary, cs.memberList.primary.state.EpochNumber
	}
	if len(cs.waiting) > 0 {
		cs.withdrawAbandoned()
	}
	defer func() {
		for _, c := range cs.waiting {
			c.prompt = false
		}
	}()
	if to == nil && !cs.core.state.Acting {
		return
	}
	cs.holdSurplusBlockingCalls(epochNumber, now)
	isDue := func(c *Call) bool {
		tooSoon := c.epochNumber == epochNumber && now.Sub(c.at) < retryAfter
		return !tooSoon && !c.held && !c.isExpired(now)
	}
	var count, bytes int
	for _, c := range cs.waiting {
		if isDue(c) {
			count, bytes = count+1, bytes+len(c.payload)
		}
	}
	// Write a single request or a small batch to the socket from this goroutine, which is cheaper
	// than waking the link's write loop.
	direct := count == 1 || bytes <= maxDirectBatch
	cs.waiting = slices.DeleteFunc(cs.waiting, func(c *Call) bool {
		if !isDue(c) {
			return false
		}
		count--
		cs.send(c, callAttempt{to: to, epochNumber: epochNumber, at: now}, direct, count > 0)
		c.prompt = false
		if c.withdrawn {
			cs.sendWithdrawal(c)
		}
		return true
	})
}

// maxDirectBatch limits the bytes of several requests that are encrypted and written under core.mu.
const maxDirectBatch = 16 << 10

// maxInlinePayload is the largest request or reply that is copied into its message. Larger ones are
// sent with Link.SendLong.
const maxInlinePayload = 4 << 20

// send starts a new attempt of a call. If direct is true, the caller's goroutine writes the message
// to the socket. If more is true as well, it does so only with the next call's message.
func (cs *Calls) send(c *Call, a callAttempt, direct, more bool) {
	cs.lastID++
	a.id = cs.lastID
	// Restart the timeout for each new primary, because a blocking pop may outlast many of them.
	if a.epochNumber != c.epochNumber {
		c.since = a.at
	}
	c.callAttempt = a
	cs.sent[c.id] = c
	// If this host is the primary, the request goes straight into the job queue.
	if a.to == nil {
		r := &Request{Payload: c.payload, executor: cs.core.queue.executor, requestKey: requestKey{id: c.id}, node: cs.core.config.Node, epochNumber: a.epochNumber, service: c.service}
		cs.core.queue.push(executorJob{request: r})
		return
	}
	c.link, c.gaps = a.to.link, cs.core.followed.gaps
	// Arm the timer that detects a late reply. The call is deferred, so that the request does not
	// wait for that system call.
	defer cs.probes.expect(a.to)
	// The request can only run after the log position that the primary last announced. After a
	// failover, the new primary needs this lower bound to prove that the request did not run; see
	// outcomeLedger.answer.
	if p := &a.to.received.Position; p.Epoch.First == a.epochNumber && !p.Inexact {
		c.notBefore = p.Index
	}
	message := binary.AppendUvarint(append(cs.buffer[:0], requestMessage), c.id)
	message = append(binary.AppendUvarint(message, a.epochNumber), byte(c.service))
	if len(c.payload) > maxInlinePayload {
		c.link.SendLong(slices.Clone(message), c.payload)
		return
	}
	message = append(message, c.payload...)
	if direct && more {
		c.link.Hold(message)
	} else {
		c.link.Send(message, direct)
	}
	if cap(message) <= maxLoggedReply {
		cs.buffer = message
	}
}

// handleReply handles a reply message from the primary. It ignores replies to attempts that have
// ended or lost their link.
func (cs *Calls) handleReply(from *member, in *valuecodec.Reader, then *callbacks) {
	c := cs.sent[in.Uvarint64()]
	s := replyStatus(in.Byte())
	position := in.Uvarint64()
	if in.Bad != "" || c == nil || c.link != from.link || c.answered {
		return
	}
	if s == statusUnsuited && in.Rest == declinedForMemory {
		cs.handleDeclineForMemory(c, then)
		return
	}
	if s != statusDone && s != statusRelaxed {
		cs.handleRefusal(c, s, then)
		return
	}
	c.reply, c.hasReply, c.relaxed = in.Rest, true, s == statusRelaxed
	c.answered, c.position = true, position
	cs.answered = append(cs.answered, c)
	cs.deliverAnswered(then)
}

// handleLocalReply handles the reply to a call that ran on this host.
func (cs *Calls) handleLocalReply(id uint64, s replyStatus, reply []byte) {
	var then callbacks
	cs.core.mu.Lock()
	defer cs.core.unlock(&then)
	switch c := cs.sent[id]; {
	case c == nil:
	case s == statusDone:
		cs.finish(c, reply, nil, &then)
	default:
		cs.handleRefusal(c, s, &then)
	}
}

// handleRefusal handles a reply whose status is not statusDone.
func (cs *Calls) handleRefusal(c *Call, s replyStatus, then *callbacks) {
	switch {
	// A long script has kept a blocking command from running until its timeout. ErrWithdrawn would
	// tell the client that its keys are empty.
	case s == statusNotRun && c.withdrawn && (cs.core.state.Busy || (c.to != nil && c.to.state.Busy)):
		cs.finish(c, nil, ErrBusy, then)
	case s == statusNotRun && cs.hasOutwaitedImport(c):
		cs.finish(c, nil, ErrImporting, then)
	case s == statusNotRun:
		cs.resend(c, then)
	case s == statusUnsuited:
		cs.finish(c, nil, ErrUnsuited, then)
	case c.to != nil && c.service.asksUntilTimeout():
		// A primary that is stopping or deposed does not know the outcome, but the next primary will.
		// An active primary has waited for maxNoPrimaryWait already.
		if c.to.received.Stopping || !c.to.state.Acting {
			c.endParking()
		}
		cs.orphan(c)
		cs.core.wake()
	default:
		cs.finish(c, nil, ErrDeposed, then)
	}
}

// LimitWaitForImport must be called with a limit when an import begins to block clients, and with 0 when
// it stops. The primary returns the Redis commands for a blocked database without running them. They are
// sent again until they have waited for the limit, and then fail with ErrImporting.
func (cs *Calls) LimitWaitForImport(limit time.Duration) { cs.importWait.Store(int64(limit)) }

// hasOutwaitedImport reports whether a call has reached the limit of LimitWaitForImport. A blocking
// command, such as BLPOP, has its own timeout instead.
func (cs *Calls) hasOutwaitedImport(c *Call) bool {
	limit := time.Duration(cs.importWait.Load())
	return limit > 0 && c.service == RESP && !c.blocks && !c.withdrawn && time.Since(c.since) >= limit
}

// resend queues a call again after an attempt that had no effect. A withdrawn call fails with
// ErrWithdrawn instead.
func (cs *Calls) resend(c *Call, then *callbacks) {
	if c.withdrawn {
		cs.finish(c, nil, ErrWithdrawn, then)
		return
	}
	cs.endAttempt(c)
	// Restart the timeout if the primary had kept the request waiting, as for a BLPOP on an empty
	// list. That time does not count as waiting for a primary.
	if now := time.Now(); c.parked || now.Sub(c.at) > cs.core.config.LinkTimeout {
		c.since = now
	}
	cs.waiting = append(cs.waiting, c)
	cs.core.wake()
}

func (cs *Calls) finish(c *Call, reply []byte, err error, then *callbacks) {
	cs.endAttempt(c)
	cs.unwatchClient(c)
	then.add(func() { c.done(reply, err) })
}

func (cs *Calls) endAttempt(c *Call) {
	delete(cs.sent, c.id)
	cs.ended++
}

// deliverAnswered delivers each reply whose changes have been applied on this host, so that a
// client can read its own writes.
func (cs *Calls) deliverAnswered(then *callbacks) {
	// A removed host receives no more log, and the primary no longer waits for it.
	if cs.core.isRemoved() {
		cs.abandonBarriers(then)
		cs.deliverAll(then)
		return
	}
	cs.answered = slices.DeleteFunc(cs.answered, func(c *Call) bool {
		isStored := cs.syncs.deliverableIndex() >= c.position || (c.relaxed && cs.syncs.relaxedIndex() >= c.position)
		if (c.position > 0 || c.service == barrier) && (!cs.core.followed.complete || !isStored) {
			return false
		}
		// Log records may refer to values in the payload instead of repeating them. Those records
		// have been applied by now, so the buffer can be reused.
		if c.pooled && c.position > 0 {
			borrow.Return(c.payload)
			c.payload = nil
		}
		cs.finish(c, bytesOf(c.reply), nil, then)
		return true
	})
}

// deliverAll delivers all received replies without waiting for the log. It is used when their
// changes will not arrive through the log.
func (cs *Calls) deliverAll(then *callbacks) {
	for _, c := range cs.answered {
		cs.finish(c, bytesOf(c.reply), nil, then)
	}
	cs.answered = nil
}

// removedPause delays the failure of a call on a removed host, so that callers do not retry in a
// tight loop.
const removedPause = 100 * time.Millisecond

var errRemoved = fmt.Errorf("%w: this host has been removed from its cluster", cache.ErrLoading)

// reconcile asks the primary whether the calls that lost their link have run, and sends and
// delivers what it can. It fails the calls that have waited too long for a primary.
func (cs *Calls) reconcile(now time.Time, then *callbacks) {
	cs.failOverdueOrphans(now, then)
	if orphans := cs.orphans; len(orphans) > 0 {
		cs.orphans = nil
		cs.addBarrier(inquiryAbout(orphans), now, func(answer []byte, err error) { cs.resolve(orphans, answer, err) })
	}
	cs.abandonBarriers(then)
	cs.deliverAnswered(then)
	cs.releaseIfDropped(now)
	cs.sendWaiting(now)
	maxWait, why := maxNoPrimaryWait, errNoPrimary
	if cs.core.isRemoved() {
		maxWait, why = removedPause, errRemoved
	}
	cs.waiting = slices.DeleteFunc(cs.waiting, func(c *Call) bool {
		overdue := now.Sub(c.since) > maxWait
		if overdue {
			cs.finish(c, nil, why, then)
		} else if c.isExpired(now) {
			cs.finish(c, nil, ErrWithdrawn, then)
		}
		return overdue || c.isExpired(now)
	})
	for _, c := range cs.sent {
		// A withdrawal can overtake a large request and then has no effect, so repeat it.
		if c.withdrawn && len(c.payload) > maxInOrderSize {
			cs.sendWithdrawal(c)
		}
	}
}

// maxInOrderSize is the payload size up to which a message is certain to stay in order with other
// small messages; see Link.Send.
const maxInOrderSize = 64 << 10

// failWaiting fails the unsent calls of clients. It keeps barriers (internal requests that change
// nothing), because other calls need them to learn their outcome.
func (cs *Calls) failWaiting(why error, then *callbacks) {
	cs.waiting = slices.DeleteFunc(cs.waiting, func(c *Call) bool {
		if c.service != barrier {
			cs.finish(c, nil, why, then)
		}
		return c.service != barrier
	})
}

func (cs *Calls) failAll(then *callbacks) {
	for _, c := range cs.sent {
		cs.finish(c, nil, errClosedInDoubt, then)
	}
	for _, c := range cs.waiting {
		cs.finish(c, nil, cache.ErrClosed, then)
	}
	cs.waiting, cs.sent, cs.answered, cs.logged, cs.orphans, cs.buffer = nil, nil, nil, nil, nil, nil
	if hangUps := cs.core.config.HangUps; hangUps != nil {
		hangUps.Close()
	}
}

// Barrier returns when a write that changes nothing has reached all in-sync replicas.
func (cs *Calls) Barrier(ctx context.Context) error {
	_, err := cs.Do(ctx, emptyWrites, nil)
	return err
}

// Replies that wait for the log of a host that is no longer in sync.

// releaseIfDropped frees the replies that wait for this host's log after the primary has dropped
// this host from the in-sync list. Catching up may take long, for example behind a large value on a
// slow link.
//
// The view alone does not make those replies final. The primary has committed their writes on the
// condition that this host stores them, and may have listed this host again in a newer view. So this
// host sends an empty write. If the reply demands no log position, the primary has committed its
// whole log without relying on this host.
func (cs *Calls) releaseIfDropped(now time.Time) {
	if cs.releasing || len(cs.answered) == 0 || cs.core.View().IsInSync(cs.core.config.Node) {
		return
	}
	// This host may have counted towards min-replicas-to-write, and must then store the writes.
	if cs.core.LacksReplicas() || !slices.ContainsFunc(cs.answered, isReleasable) {
		return
	}
	held := map[uint64]bool{}
	for _, c := range cs.answered {
		held[c.id] = isReleasable(c)
	}
	empty := &Call{service: emptyWrites, since: now}
	empty.done = func(_ []byte, err error) {
		var then callbacks
		cs.core.mu.Lock()
		defer cs.core.unlock(&then)
		cs.releasing = false
		if err != nil || !empty.answered || empty.position != 0 || cs.core.LacksReplicas() {
			return
		}
		for _, c := range cs.answered {
			if held[c.id] && c.link == empty.link && c.epochNumber == empty.epochNumber {
				c.position = 0
			}
		}
		cs.deliverAnswered(&then)
	}
	cs.releasing = true
	cs.waiting = append(cs.waiting, empty)
}

// isReleasable reports whether a call may be answered before this host has applied its changes. A
// barrier may not, because its purpose is to read the outcomes in the log.
func isReleasable(c *Call) bool { return c.service != barrier }

// The rest of this file has the calls whose result a goroutine waits for.

// Do submits a request and waits for the reply. If ctx is done first, Do fails with
// cache.ErrInDoubt, unless the request is known not to run.
func (cs *Calls) Do(ctx context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.Block(ctx, ctx, s, payload)
}

// Reach waits until a primary has answered an empty request.
func (cs *Calls) Reach(ctx context.Context) error {
	err := cs.Barrier(ctx)
	// ErrInDoubt counts as success unless ctx is done. The request wrote nothing, and the error
	// shows that a primary has answered it or has been replaced by another.
	if errors.Is(err, cache.ErrInDoubt) {
		return ctx.Err()
	}
	return err
}

// Attempt submits a request and waits for the reply. If the request cannot be sent within
// maxTryWait, Attempt fails with ErrWithdrawn, and the caller retries with Block. If ctx is done
// first, Attempt fails with cache.ErrInDoubt, unless the request is known not to run.
func (cs *Calls) Attempt(ctx context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.block(ctx, ctx, &Call{service: s, payload: payload, expires: time.Now().Add(maxTryWait)})
}

// Block submits a request and waits for the reply. When wait is done, Block withdraws the request
// and returns ErrWithdrawn, unless the request has been answered meanwhile. If ctx is done before
// the outcome is known, Block fails with cache.ErrInDoubt.
func (cs *Calls) Block(ctx, wait context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.block(ctx, wait, &Call{service: s, payload: payload})
}

// BlockFor is like Block, and also withdraws the request if the client disconnects.
func (cs *Calls) BlockFor(ctx, wait context.Context, client Client, s Service, payload []byte) ([]byte, error) {
	return cs.block(ctx, wait, &Call{service: s, payload: payload, client: client.Conn})
}

func (cs *Calls) block(ctx, wait context.Context, c *Call) ([]byte, error) {
	cs.flushes.enter()
	defer cs.flushes.leave()
	awaited := cs.submitAwaited(c, nil)
	cs.flushShared()
	return awaited.Await(ctx, wait)
}

// Park submits a request that the primary may keep waiting, such as BLPOP, and waits for the reply.
// The arguments have the same meaning as for BlockFor, but client may be the zero value. The time for
// which the primary keeps the request does not count towards maxNoPrimaryWait.
func (cs *Calls) Park(ctx, wait context.Context, client Client, s Service, payload []byte) ([]byte, error) {
	// The caller does not count as a waiter of cs.flushes, because an idle worker will not send
	// anything soon.
	awaited := cs.SubmitParked(client, s, payload, nil)
	cs.flushShared()
	return awaited.Await(ctx, wait)
}

// SubmitParked is the first half of Park: it queues the request for the next Flush, and does not
// wait. The result is passed to offer, which may be nil. If offer does not take the result, Await
// returns it. offer may be called on any goroutine, and must not block.
func (cs *Calls) SubmitParked(client Client, s Service, payload []byte, offer func(reply []byte, err error) (taken bool)) AwaitedCall {
	return cs.submitAwaited(&Call{service: s, payload: payload, client: client.Conn, prompt: client.Prompt, blocks: true}, offer)
}

func (cs *Calls) flushShared() {
	if cs.flushes.isDue() {
		cs.Flush()
	}
}

// An AwaitedCall is a submitted call whose result a goroutine can wait for.
type AwaitedCall struct {
	calls   *Calls
	call    *Call
	results chan callResult
}

type callResult struct {
	reply []byte
	err   error
}

func (cs *Calls) submitAwaited(c *Call, offer func(reply []byte, err error) (taken bool)) AwaitedCall {
	results := make(chan callResult, 1)
	c.since = time.Now()
	c.done = func(reply []byte, err error) {
		taken := offer != nil && offer(reply, err)
		if !taken {
			results <- callResult{reply, err}
		}
	}
	return AwaitedCall{cs, cs.submit(c), results}
}

// Await waits for the result of the call. When wait is done, it withdraws the request and returns
// ErrWithdrawn, unless the request has been answered meanwhile. If ctx is done before the outcome
// is known, Await fails with cache.ErrInDoubt.
func (a AwaitedCall) Await(ctx, wait context.Context) ([]byte, error) {
	select {
	case r := <-a.results:
		return r.reply, r.err
	case <-wait.Done():
	}
	unsent := a.calls.withdraw(a.call)
	if unsent {
		return nil, fmt.Errorf("%w: %w", ErrWithdrawn, context.Cause(wait))
	}
	// The request is in flight, and only the primary knows whether the withdrawal came in time.
	select {
	case r := <-a.results:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", cache.ErrInDoubt, context.Cause(ctx))
	}
}
