// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/valuecodec"
)

// A Call is a request as its origin sees it. It is in calls.waiting, or else in calls.sent.
type Call struct {
	service Service
	payload []byte
	pooled  bool // payload is of borrow.Take
	done    func(reply []byte, err error)

	since     time.Time // from when it counts as waiting for a primary
	withdrawn bool
	declines  int       // how often a primary has had no memory for it
	expires   time.Time // from when on it is not sent, and ends with ErrWithdrawn; may be zero

	callAttempt
}

// An callAttempt is one sending of a call.
type callAttempt struct {
	id          uint64
	to          *member // nil: this member
	link        Link    // nil if that has ended, or to is nil
	epochNumber uint64
	gaps        uint64 // followed.gaps when it was sent
	at          time.Time
	// notBefore is an index in the log of that claim. The attempt has run after it, if at all.
	notBefore uint64

	parked   bool // by this member itself
	ran      bool // its mark has been applied here
	answered bool // its reply message has arrived
	hasReply bool
	reply    string
	position uint64 // from the reply message: to's log has to be applied up to here
}

// Calls is the origin's side of requests. It sends each until it has run once, and delivers its reply.
type Calls struct {
	core       *core
	stalls     *Stalls
	memberList *MemberList
	probes     *probes
	syncs      *Syncs
	lead       *Lead

	lastID   uint64
	waiting  []*Call
	sent     map[uint64]*Call
	answered []*Call      // some of sent, which wait for their position
	logged   []loggedCall // by their index
	orphans  []*Call      // some of sent: their link has ended, and no barrier is under way for them
	buffer   []byte

	ended       uint64 // counts attempts
	confirmedAt time.Time

	readOnly [services]func(payload string) bool // see SetReadOnly; nil: any request may write
}

var (
	// ErrWithdrawn ends a call that was withdrawn before it had an effect.
	ErrWithdrawn = errors.New("the request was withdrawn")
	// ErrUnsuited ends a call that the primary has declined, as it does with a service that it lacks.
	ErrUnsuited = errors.New("the primary cannot run this request; give its database the same mode on all hosts")

	errOutcomeLost = fmt.Errorf("%w: the link with the primary ended before it had answered", cache.ErrInDoubt)
	// errLogSkipped comes with the reply of a barrier whose place in the log this member does not wait for.
	errLogSkipped = errors.New("the copy is being refilled")
)

// Submit has the primary run a request once, and keeps the payload. The request leaves with the next
// Flush, or when there is a primary. Any goroutine may call done, which must neither block nor change
// the reply. After an error other than cache.ErrInDoubt the request has had no effect.
func (cs *Calls) Submit(s Service, payload []byte, done func(reply []byte, err error)) *Call {
	return cs.submit(&Call{service: s, payload: payload, done: done, since: time.Now()})
}

// Try submits a request for a caller that does not watch its client. The request fails with ErrWithdrawn rather than be sent
// after maxTryWait, and the caller then waits with Block. A pooled payload is of borrow.Take, and is given up.
func (cs *Calls) Try(s Service, payload []byte, pooled bool, done func(reply []byte, err error)) {
	now := time.Now()
	cs.submit(&Call{service: s, payload: payload, pooled: pooled, done: done, since: now, expires: now.Add(maxTryWait)})
}

// maxTryWait outlasts a planned handover, and is less than the time after which a client gives up.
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

// Flush sends the requests that have been submitted, and the changes that commits wait for.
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

// Do submits a request and waits for its reply. When ctx ends, it fails with cache.ErrInDoubt unless the
// request is known not to run.
func (cs *Calls) Do(ctx context.Context, s Service, payload []byte) ([]byte, error) {
	return cs.Block(ctx, ctx, s, payload)
}

// Reach waits until a primary has answered an empty request.
func (cs *Calls) Reach(ctx context.Context) error {
	err := cs.Barrier(ctx)
	if errors.Is(err, cache.ErrInDoubt) { // it has answered, or has a successor
		return ctx.Err()
	}
	return err
}

// Block is Do for a request that may be parked. When wait ends, the request is withdrawn, and the result
// is ErrWithdrawn unless it has been answered meanwhile.
func (cs *Calls) Block(ctx, wait context.Context, s Service, payload []byte) ([]byte, error) {
	type result struct {
		reply []byte
		err   error
	}
	results := make(chan result, 1)
	c := cs.Submit(s, payload, func(reply []byte, err error) { results <- result{reply, err} })
	cs.Flush()
	select {
	case r := <-results:
		return r.reply, r.err
	case <-wait.Done():
	}
	unsent := cs.withdraw(c)
	if unsent {
		return nil, fmt.Errorf("%w: %w", ErrWithdrawn, context.Cause(wait))
	}
	select {
	case r := <-results:
		return r.reply, r.err
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", cache.ErrInDoubt, context.Cause(ctx))
	}
}

// withdraw keeps a call from being sent again. If it is not under way, done is never called.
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

// noteParkedLocally notes that a call waits for an item, which does not count as waiting for a primary.
func (cs *Calls) noteParkedLocally(id uint64) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	if c := cs.sent[id]; c != nil {
		c.parked = true
	}
}

// retryAfter is the pause before a primary is sent a request again that it has not run.
const retryAfter = 10 * time.Millisecond

func (cs *Calls) sendWaiting(now time.Time) {
	var to *member
	epochNumber := cs.core.state.EpochNumber
	if cs.memberList.primaryActs() {
		to, epochNumber = cs.memberList.primary, cs.memberList.primary.state.EpochNumber
	}
	vacant := to == nil && !cs.core.state.Acting
	last := len(cs.waiting) - 1
	kept := cs.waiting[:0]
	for i, c := range cs.waiting {
		tooSoon := c.epochNumber == epochNumber && now.Sub(c.at) < retryAfter
		if vacant || tooSoon || c.isExpired(now) {
			kept = append(kept, c)
			continue
		}
		cs.send(c, callAttempt{to: to, epochNumber: epochNumber, at: now}, i == 0 && i == last)
	}
	clear(cs.waiting[len(kept):])
	cs.waiting = kept
}

// maxInlinePayload is the size up to which a request or reply is copied into its message.
const maxInlinePayload = 4 << 20

func (cs *Calls) send(c *Call, a callAttempt, single bool) {
	cs.lastID++
	a.id = cs.lastID
	if a.epochNumber != c.epochNumber { // a blocked pop may outlast many primaries
		c.since = a.at
	}
	c.callAttempt = a
	cs.sent[c.id] = c
	if a.to == nil {
		r := &Request{Payload: c.payload, executor: cs.core.queue.executor, requestKey: requestKey{id: c.id}, node: cs.core.config.Node, epochNumber: a.epochNumber, service: c.service}
		cs.core.queue.push(executorJob{request: r})
		return
	}
	c.link, c.gaps = a.to.link, cs.core.followed.gaps
	defer cs.probes.expect(a.to) // the request need not wait for that system call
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
	c.link.Send(message, single)
	if cap(message) <= maxLoggedReply {
		cs.buffer = message
	}
}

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

func (cs *Calls) handleRefusal(c *Call, s replyStatus, then *callbacks) {
	switch {
	case s == statusNotRun:
		cs.resend(c, then)
	case s == statusUnsuited:
		cs.finish(c, nil, ErrUnsuited, then)
	case c.to != nil && c.service.waitsWithoutTimeout(): // a primary that stops does not know, but the next one does
		cs.orphan(c)
		cs.core.wake()
	default:
		cs.finish(c, nil, ErrDeposed, then)
	}
}

// resend follows an attempt that has had no effect.
func (cs *Calls) resend(c *Call, then *callbacks) {
	if c.withdrawn {
		cs.finish(c, nil, ErrWithdrawn, then)
		return
	}
	cs.endAttempt(c)
	if now := time.Now(); c.parked || now.Sub(c.at) > cs.core.config.LinkTimeout { // it has waited for an item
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

// deliverAnswered delivers each reply once its changes have been applied here.
func (cs *Calls) deliverAnswered(then *callbacks) {
	if cs.core.isRemoved() { // no log follows, and the primary waits for this member no longer
		cs.abandonBarriers(then)
		cs.deliverAll(then)
		return
	}
	cs.answered = slices.DeleteFunc(cs.answered, func(c *Call) bool {
		if (c.position > 0 || c.service == barrier) && (!cs.core.followed.complete || cs.syncs.deliverableIndex() < c.position) {
			return false
		}
		if c.pooled && c.position > 0 { // the echoes of its values have been applied
			borrow.Return(c.payload)
			c.payload = nil
		}
		cs.finish(c, bytesOf(c.reply), nil, then)
		return true
	})
}

// deliverAll delivers the replies whose changes will not come by the log.
func (cs *Calls) deliverAll(then *callbacks) {
	for _, c := range cs.answered {
		cs.finish(c, bytesOf(c.reply), nil, then)
	}
	cs.answered = nil
}

// orphanAll gives up the replies of a member whose link has ended, or that is the primary no longer.
func (cs *Calls) orphanAll(m *member) {
	cs.answered = slices.DeleteFunc(cs.answered, func(c *Call) bool { return c.to == m })
	var orphans []*Call
	for _, c := range cs.sent {
		if c.link == m.link {
			orphans = append(orphans, c)
		}
	}
	slices.SortFunc(orphans, func(a, b *Call) int { return cmp.Compare(a.id, b.id) }) // blocked clients keep their order
	for _, c := range orphans {
		cs.orphan(c)
	}
}

// orphan gives up the wait for the reply message of a call.
func (cs *Calls) orphan(c *Call) {
	c.link = nil
	if c.service == barrier {
		cs.resend(c, nil)
		return
	}
	if !c.ran && c.gaps == cs.core.followed.gaps && c.epochNumber == cs.core.followed.appliedEpoch {
		c.notBefore = max(c.notBefore, cs.core.followed.applied)
	}
	cs.orphans = append(cs.orphans, c)
}

// removedPause delays the refusal of a call on a removed host, so that no caller repeats it in a tight loop.
const removedPause = 100 * time.Millisecond

var errRemoved = fmt.Errorf("%w: this host has been removed from its cluster", cache.ErrLoading)

func (cs *Calls) reconcile(now time.Time, then *callbacks) {
	if orphans := cs.orphans; len(orphans) > 0 {
		cs.orphans = nil
		cs.addBarrier(inquiryAbout(orphans), now, func(answer []byte, err error) { cs.resolve(orphans, answer, err) })
	}
	cs.abandonBarriers(then)
	cs.deliverAnswered(then)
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
		if c.withdrawn && len(c.payload) > maxInOrderSize { // the first may have overtaken the request
			cs.sendWithdrawal(c)
		}
	}
}

func (cs *Calls) addBarrier(inquiry []byte, now time.Time, done func(answer []byte, err error)) {
	cs.waiting = append(cs.waiting, &Call{service: barrier, payload: inquiry, since: now, done: done})
}

// maxInOrderSize is the size up to which a message is sure to count as small.
const maxInOrderSize = 64 << 10

// abandonBarriers spares orphans the wait for the files, or for a refill, which brings no marks.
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

// resolve decides on calls that have lost their link, when a later barrier has ended. answer is that of
// the primary's ledger, and may be empty.
func (cs *Calls) resolve(orphans []*Call, answer []byte, barrierErr error) {
	var then callbacks
	cs.core.mu.Lock()
	defer cs.core.unlock(&then)
	in := valuecodec.Reader{Rest: string(answer)}
	for _, c := range orphans {
		known := requestOutcome{fate: requestFate(in.Byte()), reply: in.Text()}
		if in.Bad != "" || known.fate == fateUnknown {
			known = cs.outcomeInLog(c, barrierErr)
		}
		switch {
		case cs.sent[c.id] != c: // the Order is closed
		case !wasAnswered(barrierErr) && c.service.waitsWithoutTimeout() && !cs.core.isRemoved():
			cs.orphans = append(cs.orphans, c)
			cs.core.wake()
		case known.fate == fateNotRun: // also if it was answered, but no survivor has its changes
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

// outcomeInLog returns what the marks that this member has applied say of a call. That needs no ledger, which
// a primary lacks if it has restarted meanwhile.
func (cs *Calls) outcomeInLog(c *Call, barrierErr error) requestOutcome {
	switch {
	case barrierErr != nil, c.gaps != cs.core.followed.gaps:
		return requestOutcome{}
	case c.ran:
		return requestOutcome{fate: fateOfMarked(c.hasReply), reply: c.reply}
	}
	return requestOutcome{fate: fateNotRun}
}

// failWaiting ends the calls of clients that have not been sent. Barriers stay, as other calls depend on them.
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

// Barrier returns when a write that changes nothing has reached all current copies.
func (cs *Calls) Barrier(ctx context.Context) error {
	_, err := cs.Do(ctx, emptyWrites, nil)
	return err
}

// choosePrimary finds the member to which calls go. What an earlier one answers no longer counts.
func (cs *Calls) choosePrimary() {
	v := cs.core.View()
	next := cs.memberList.linkedProcess(v.Epoch().Process)
	if was := cs.memberList.primary; was != next && was != nil && was.link != nil {
		cs.orphanAll(was)
	}
	if v.HasRemoved(cs.core.self) { // the primary still answers, or sends back, what it has been sent
		next = nil
	}
	cs.memberList.primary = next
	if next != nil && next.clock != 0 {
		cs.core.host.PrimaryClock(next.clock+time.Since(next.clockAt).Milliseconds(), 2*cs.stalls.late) // a stall lasts twice the mean delay
		next.clock = 0
	}
	if cs.memberList.primaryName() != "" {
		cs.memberList.noPrimarySince = time.Time{}
	} else if cs.memberList.noPrimarySince.IsZero() {
		cs.memberList.noPrimarySince = time.Now()
	}
}
