// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A Call is a request to the primary, as seen by its origin (the host that sends it). Until it
// finishes, it is either in Calls.waiting or in Calls.sent.
type Call struct {
	service Service
	payload []byte
	pooled  bool // payload comes from borrow.Take
	done    func(reply []byte, err error)

	since     time.Time // when the wait for a primary began
	withdrawn bool
	// overdue is the callback of Park, and nil for any other call.
	overdue  func()
	held     bool // the call must wait for a later batch; see calls_reblock.go
	declines int  // how many times a primary had no memory for the request
	// expires is the time after which the call fails with ErrWithdrawn instead of being sent. Zero
	// means no limit.
	expires time.Time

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

func (c *Call) isExpired(now time.Time) bool { return !c.expires.IsZero() && now.After(c.expires) }

func (cs *Calls) submit(c *Call) *Call {
	cs.core.mu.Lock()
	closed := cs.core.closed
	if !closed {
		cs.waiting = append(cs.waiting, c)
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
	if s != statusDone {
		cs.handleRefusal(c, s, then)
		return
	}
	c.reply, c.hasReply = in.Rest, true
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
		if (c.position > 0 || c.service == barrier) && (!cs.core.followed.complete || cs.syncs.deliverableIndex() < c.position) {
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

// orphanAll stops waiting for replies from a member whose link has closed, or that is no longer the
// primary. This host later asks the primary whether each affected call has run.
func (cs *Calls) orphanAll(m *member) {
	cs.answered = slices.DeleteFunc(cs.answered, func(c *Call) bool { return c.to == m })
	var orphans []*Call
	for _, c := range cs.sent {
		if c.link == m.link {
			orphans = append(orphans, c)
		}
	}
	// Sort by id, so that blocked clients keep their order when they are sent again.
	slices.SortFunc(orphans, func(a, b *Call) int { return cmp.Compare(a.id, b.id) })
	for _, c := range orphans {
		c.endParking()
		cs.orphan(c)
	}
}

// endParking starts the timeout of a call that its primary may have kept waiting until now.
func (c *Call) endParking() {
	if c.overdue != nil {
		c.since = time.Now()
	}
}

// orphan stops waiting for the reply to a call, and queues the call so that reconcile asks the
// primary whether it has run. A barrier (a request that changes nothing) is simply sent again.
func (cs *Calls) orphan(c *Call) {
	c.link = nil
	if c.service == barrier {
		cs.resend(c, nil)
		return
	}
	// The log lists each request that has run. If this host has missed no part of the log since it
	// sent the request, and has not found it there, the request can only have run after the applied
	// index.
	if !c.ran && c.gaps == cs.core.followed.gaps && c.epochNumber == cs.core.followed.appliedEpoch {
		c.notBefore = max(c.notBefore, cs.core.followed.applied)
	}
	cs.orphans = append(cs.orphans, c)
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

// failOverdueOrphans ends the calls whose outcome is still unknown after maxNoPrimaryWait, or tells
// the caller of Park. Such a call is never sent again, even if it turns out that it has not run.
func (cs *Calls) failOverdueOrphans(now time.Time, then *callbacks) {
	for _, c := range cs.sent {
		isOrphan := c.to != nil && c.link == nil
		if !isOrphan || !c.service.asksUntilTimeout() || now.Sub(c.since) <= maxNoPrimaryWait {
			continue
		}
		switch onlyReads := cs.readOnly[c.service]; {
		case onlyReads != nil && onlyReads(stringOf(c.payload)):
			cs.finish(c, nil, errNoPrimary, then)
		case c.overdue != nil:
			c.withdrawn, c.since = true, now
			then.add(c.overdue)
		default:
			cs.finish(c, nil, errOutcomeOverdue, then)
		}
	}
	cs.orphans = slices.DeleteFunc(cs.orphans, func(c *Call) bool { return cs.sent[c.id] != c })
}

func (cs *Calls) addBarrier(inquiry []byte, now time.Time, done func(answer []byte, err error)) {
	cs.waiting = append(cs.waiting, &Call{service: barrier, payload: inquiry, since: now, done: done})
}

// maxInOrderSize is the payload size up to which a message is certain to stay in order with other
// small messages; see Link.Send.
const maxInOrderSize = 64 << 10

// abandonBarriers completes the answered barriers (requests that change nothing) with errLogSkipped
// if this host is not following the log. Their replies would otherwise wait for log records that
// are not coming.
//
// A host does not follow the log while it loads its files, if it needs or has refused a full sync,
// if it is a light host, or if it has been removed. It then learns the outcomes of its calls from
// the primary's answer alone.
func (cs *Calls) abandonBarriers(then *callbacks) {
	follows := cs.core.followed.complete || (!cs.core.followed.fullSyncPending && cs.core.state.Refused == "" && cs.core.runsRules())
	if follows && !cs.core.isRemoved() {
		return
	}
	cs.answered = slices.DeleteFunc(cs.answered, func(c *Call) bool {
		if c.service == barrier {
			cs.finish(c, bytesOf(c.reply), errLogSkipped, then)
		}
		return c.service == barrier
	})
}

// resolve finishes or resends the calls that lost their link, after this host has asked the primary
// whether they have run. answer is the primary's reply, and may be empty. barrierErr is the error
// of the request that asked.
func (cs *Calls) resolve(orphans []*Call, answer []byte, barrierErr error) {
	var then callbacks
	cs.core.mu.Lock()
	defer cs.core.unlock(&then)
	in := valuecodec.Reader{Rest: string(answer)}
	for _, c := range orphans {
		// Prefer the primary's answer, and fall back on the outcomes that this host has seen in the
		// log.
		known := requestOutcome{fate: requestFate(in.Byte()), reply: in.Text()}
		if in.Bad != "" || known.fate == fateUnknown {
			known = cs.outcomeInLog(c, barrierErr)
		}
		switch {
		case cs.sent[c.id] != c: // the call has timed out, or the Replicator has been closed
		case !wasAnswered(barrierErr) && c.service.asksUntilTimeout() && !cs.core.isRemoved():
			// No primary has answered. Keep the call for another inquiry.
			cs.orphans = append(cs.orphans, c)
			cs.core.wake()
		case known.fate == fateNotRun:
			// The call had no lasting effect, so send it again. The old primary may even have
			// answered it, if its changes were then lost in the failover.
			cs.resend(c, &then)
		case known.fate == fateAnswered:
			cs.finish(c, bytesOf(known.reply), nil, &then)
		case known.fate == fateReplyLost && c.hasReply:
			cs.finish(c, bytesOf(c.reply), nil, &then)
		default:
			cs.finish(c, nil, errOutcomeLost, &then)
		}
	}
}

// outcomeInLog derives the outcome of a call from the log that this host has applied, which lists
// the requests that have run. That works even if the primary has restarted and forgotten the
// outcome. The outcome is unknown if barrierErr is not nil, or if this host may have skipped part
// of the log.
func (cs *Calls) outcomeInLog(c *Call, barrierErr error) requestOutcome {
	switch {
	case barrierErr != nil, c.gaps != cs.core.followed.gaps:
		return requestOutcome{}
	case c.ran:
		return requestOutcome{fate: fateOfMarked(c.hasReply), reply: c.reply}
	}
	return requestOutcome{fate: fateNotRun}
}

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
}

// Barrier returns when a write that changes nothing has reached all in-sync replicas.
func (cs *Calls) Barrier(ctx context.Context) error {
	_, err := cs.Do(ctx, emptyWrites, nil)
	return err
}

// choosePrimary sets MemberList.primary, the member to which calls are sent, from the current view.
// Replies from a previous primary are ignored from then on, and the new primary is asked about the
// calls that were in flight.
func (cs *Calls) choosePrimary() {
	v := cs.core.View()
	next := cs.memberList.linkedProcess(v.Epoch().Process)
	if was := cs.memberList.primary; was != next && was != nil && was.link != nil {
		cs.orphanAll(was)
	}
	// A removed host sends no new calls. The primary still answers or returns the calls that are
	// already in flight.
	if cs.core.isRemoved() {
		next = nil
	}
	cs.memberList.primary = next
	cs.noteTenure()
	if next != nil && next.clock != 0 {
		// Report the primary's clock, and how long its heartbeat may have waited unread while this
		// process was stalled. On average a timer expires halfway through a stall, so a stall lasts
		// twice the mean timer delay.
		cs.core.host.PrimaryClock(next.clock+time.Since(next.clockAt).Milliseconds(), 2*cs.stalls.late)
		next.clock = 0
	}
	if cs.memberList.primaryName() != "" {
		cs.memberList.noPrimarySince = time.Time{}
	} else if cs.memberList.noPrimarySince.IsZero() {
		cs.memberList.noPrimarySince = time.Now()
	}
}
