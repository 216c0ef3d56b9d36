// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// A Call is a request as its origin sees it. It is in calls.waiting, or else in calls.sent.
type Call struct {
	service Service
	payload []byte
	done    func(reply []byte, err error)

	since     time.Time // from when it counts as waiting for a primary
	withdrawn bool

	attempt
}

// An attempt is one sending of a call.
type attempt struct {
	id    uint64
	to    *member // nil: this member
	link  Link    // nil if that has ended, or to is nil
	claim uint64
	gaps  uint64 // following.gaps when it was sent
	at    time.Time
	// notBefore is an index in the log of that claim. The attempt has run after it, if at all.
	notBefore uint64

	parked   bool // by this member itself
	ran      bool // its mark has been applied here
	answered bool // its reply message has arrived
	hasReply bool
	reply    string
	position uint64 // from the reply message: to's log has to be applied up to here
}

type calls struct {
	lastID   uint64
	waiting  []*Call
	sent     map[uint64]*Call
	answered []*Call      // some of sent, which wait for their position
	logged   []loggedCall // by their index
	orphans  []*Call      // some of sent: their link has ended, and no barrier is under way for them
	buffer   []byte

	settling    bool   // a barrier for a settlement is under way
	ended       uint64 // counts attempts
	confirmedAt time.Time
}

var (
	// ErrWithdrawn ends a call that was withdrawn before it had an effect.
	ErrWithdrawn = errors.New("the request was withdrawn")

	errOutcomeLost = fmt.Errorf("%w: the link with the primary ended before it had answered", cache.ErrInDoubt)
	// errLogSkipped comes with the reply of a barrier whose place in the log this member does not wait for.
	errLogSkipped = errors.New("the copy is being refilled")
	errUnsuited   = errors.New("the primary cannot run this request; give its region the same mode on all hosts")
)

// Submit has the primary run a request once, and keeps the payload. The request leaves with the next
// Flush, or when there is a primary. Any goroutine may call done, which must neither block nor change
// the reply. After an error other than cache.ErrInDoubt the request has had no effect.
func (o *Order) Submit(s Service, payload []byte, done func(reply []byte, err error)) *Call {
	c := &Call{service: s, payload: payload, done: done, since: time.Now()}
	o.mu.Lock()
	closed := o.closed
	if !closed {
		o.calls.waiting = append(o.calls.waiting, c)
	}
	o.mu.Unlock()
	if closed {
		done(nil, cache.ErrClosed)
	}
	return c
}

// Flush sends the requests that have been submitted, and the changes that commits wait for.
func (o *Order) Flush() {
	o.flushLog()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.sendWaiting(time.Now())
	if len(o.calls.waiting) > 0 {
		o.wake()
	}
}

// Do submits a request and waits for its reply. When ctx ends, it fails with cache.ErrInDoubt unless the
// request is known not to run.
func (o *Order) Do(ctx context.Context, s Service, payload []byte) ([]byte, error) {
	return o.await(ctx, ctx, s, payload)
}

// Reach waits until a primary has answered an empty request.
func (o *Order) Reach(ctx context.Context) error {
	err := o.Barrier(ctx)
	if errors.Is(err, cache.ErrInDoubt) { // it has answered, or has a successor
		return ctx.Err()
	}
	return err
}

// Block is Do for a request that may be parked. When wait ends, the request is withdrawn, and the result
// is ErrWithdrawn unless it has been answered meanwhile.
func (o *Order) Block(ctx, wait context.Context, s Service, payload []byte) ([]byte, error) {
	return o.await(ctx, wait, s, payload)
}

func (o *Order) await(ctx, wait context.Context, s Service, payload []byte) ([]byte, error) {
	type result struct {
		reply []byte
		err   error
	}
	results := make(chan result, 1)
	c := o.Submit(s, payload, func(reply []byte, err error) { results <- result{reply, err} })
	o.Flush()
	select {
	case r := <-results:
		return r.reply, r.err
	case <-wait.Done():
	}
	unsent := o.withdraw(c)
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
func (o *Order) withdraw(c *Call) (unsent bool) {
	o.mu.Lock()
	defer o.mu.Unlock()
	c.withdrawn = true
	i := slices.Index(o.calls.waiting, c)
	if i >= 0 {
		o.calls.waiting = slices.Delete(o.calls.waiting, i, i+1)
		return true
	}
	if o.calls.sent[c.id] == c {
		o.sendWithdrawal(c)
	}
	return false
}

func (o *Order) sendWithdrawal(c *Call) {
	switch {
	case c.to == nil:
		o.queue.push(job{withdraw: requestKey{id: c.id}})
	case c.link != nil:
		c.link.Send(binary.AppendUvarint([]byte{withdrawMessage}, c.id), true)
	}
}

// parkedOwn notes that a call waits for an item, which does not count as waiting for a primary.
func (o *Order) parkedOwn(id uint64) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c := o.calls.sent[id]; c != nil {
		c.parked = true
	}
}

// retryAfter is the pause before a primary is sent a request again that it has not run.
const retryAfter = 10 * time.Millisecond

func (o *Order) sendWaiting(now time.Time) {
	var to *member
	claim := o.state.Claim
	if o.primaryActs() {
		to, claim = o.primary, o.primary.state.Claim
	}
	vacant := to == nil && !o.state.Acting
	last := len(o.calls.waiting) - 1
	kept := o.calls.waiting[:0]
	for i, c := range o.calls.waiting {
		tooSoon := c.claim == claim && now.Sub(c.at) < retryAfter
		if vacant || tooSoon {
			kept = append(kept, c)
			continue
		}
		o.send(c, attempt{to: to, claim: claim, at: now}, i == 0 && i == last)
	}
	clear(o.calls.waiting[len(kept):])
	o.calls.waiting = kept
}

// maxCopied is the size up to which a request or reply is copied into its message.
const maxCopied = 4 << 20

func (o *Order) send(c *Call, a attempt, single bool) {
	o.calls.lastID++
	a.id = o.calls.lastID
	if a.claim != c.claim { // a blocked pop may outlast many primaries
		c.since = a.at
	}
	c.attempt = a
	o.calls.sent[c.id] = c
	if a.to == nil {
		r := &Request{Payload: c.payload, order: o, requestKey: requestKey{id: c.id}, node: o.config.Node, claim: a.claim, service: c.service}
		o.queue.push(job{request: r})
		return
	}
	c.link, c.gaps = a.to.link, o.following.gaps
	if p := &a.to.received.Position; p.Epoch.First == a.claim && !p.Inexact {
		c.notBefore = p.Index
	}
	message := binary.AppendUvarint(append(o.calls.buffer[:0], requestMessage), c.id)
	message = append(binary.AppendUvarint(message, a.claim), byte(c.service))
	if len(c.payload) > maxCopied {
		c.link.SendLong(slices.Clone(message), c.payload)
		return
	}
	message = append(message, c.payload...)
	c.link.Send(message, single)
	if cap(message) <= maxRecorded {
		o.calls.buffer = message
	}
}

func (o *Order) takeReply(from *member, in *valuecodec.Reader, then *callbacks) {
	c := o.calls.sent[in.Uvarint64()]
	s := status(in.Byte())
	position := in.Uvarint64()
	if in.Bad != "" || c == nil || c.link != from.link || c.answered {
		return
	}
	if s != statusDone {
		o.takeRefusal(c, s, then)
		return
	}
	c.reply, c.hasReply = in.Rest, true
	c.answered, c.position = true, position
	o.calls.answered = append(o.calls.answered, c)
	o.deliverAnswered(then)
}

func (o *Order) takeOwnReply(id uint64, s status, reply []byte) {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	switch c := o.calls.sent[id]; {
	case c == nil:
	case s == statusDone:
		o.finish(c, reply, nil, &then)
	default:
		o.takeRefusal(c, s, &then)
	}
}

func (o *Order) takeRefusal(c *Call, s status, then *callbacks) {
	switch {
	case s == statusNotRun:
		o.resend(c, then)
	case s == statusUnsuited:
		o.finish(c, nil, errUnsuited, then)
	case c.to != nil && c.service.isPatient(): // a primary that stops does not know, but the next one does
		o.orphan(c)
		o.wake()
	default:
		o.finish(c, nil, ErrDeposed, then)
	}
}

// resend follows an attempt that has had no effect.
func (o *Order) resend(c *Call, then *callbacks) {
	if c.withdrawn {
		o.finish(c, nil, ErrWithdrawn, then)
		return
	}
	o.endAttempt(c)
	if now := time.Now(); c.parked || now.Sub(c.at) > o.config.LinkTimeout { // it has waited for an item
		c.since = now
	}
	o.calls.waiting = append(o.calls.waiting, c)
	o.wake()
}

func (o *Order) finish(c *Call, reply []byte, err error, then *callbacks) {
	o.endAttempt(c)
	then.add(func() { c.done(reply, err) })
}

func (o *Order) endAttempt(c *Call) {
	delete(o.calls.sent, c.id)
	o.calls.ended++
}

// deliverAnswered delivers each reply once its changes have been applied here.
func (o *Order) deliverAnswered(then *callbacks) {
	f := &o.following
	o.calls.answered = slices.DeleteFunc(o.calls.answered, func(c *Call) bool {
		if (c.position > 0 || c.service == barrier) && (!f.whole || o.deliverable() < c.position) {
			return false
		}
		o.finish(c, bytesOf(c.reply), nil, then)
		return true
	})
}

// deliverAll delivers the replies whose changes will not come by the log.
func (o *Order) deliverAll(then *callbacks) {
	for _, c := range o.calls.answered {
		o.finish(c, bytesOf(c.reply), nil, then)
	}
	o.calls.answered = nil
}

// orphanCalls is called when the link with a member ends, or another has become the primary.
func (o *Order) orphanCalls(m *member) {
	o.calls.answered = slices.DeleteFunc(o.calls.answered, func(c *Call) bool { return c.to == m })
	var orphans []*Call
	for _, c := range o.calls.sent {
		if c.link == m.link {
			orphans = append(orphans, c)
		}
	}
	slices.SortFunc(orphans, func(a, b *Call) int { return cmp.Compare(a.id, b.id) }) // blocked clients keep their order
	for _, c := range orphans {
		o.orphan(c)
	}
}

// orphan gives up the wait for the reply message of a call.
func (o *Order) orphan(c *Call) {
	c.link = nil
	if c.service == barrier {
		o.resend(c, nil)
		return
	}
	if f := &o.following; !c.ran && c.gaps == f.gaps && c.claim == f.appliedIn {
		c.notBefore = max(c.notBefore, f.applied)
	}
	o.calls.orphans = append(o.calls.orphans, c)
}

func (o *Order) reviewCalls(now time.Time, then *callbacks) {
	if orphans := o.calls.orphans; len(orphans) > 0 {
		o.calls.orphans = nil
		done := func(answer []byte, err error) { o.resolve(orphans, answer, err) }
		o.calls.waiting = append(o.calls.waiting, &Call{service: barrier, payload: inquiryAbout(orphans), since: now, done: done})
	}
	o.abandonBarriers(then)
	o.deliverAnswered(then)
	o.sendWaiting(now)
	o.calls.waiting = slices.DeleteFunc(o.calls.waiting, func(c *Call) bool {
		overdue := now.Sub(c.since) > maxVacancy
		if overdue {
			o.finish(c, nil, errNoPrimary, then)
		}
		return overdue
	})
	for _, c := range o.calls.sent {
		if c.withdrawn && len(c.payload) > maxOvertaken { // the first may have overtaken the request
			o.sendWithdrawal(c)
		}
	}
}

// maxOvertaken is the size up to which a message is sure to count as small.
const maxOvertaken = 64 << 10

// abandonBarriers spares orphans the wait for a refill, which brings no marks.
func (o *Order) abandonBarriers(then *callbacks) {
	if o.following.whole || (!o.following.unfinished && o.state.Refused == "") {
		return
	}
	o.calls.answered = slices.DeleteFunc(o.calls.answered, func(c *Call) bool {
		if c.service == barrier {
			o.finish(c, bytesOf(c.reply), errLogSkipped, then)
		}
		return c.service == barrier
	})
}

// resolve decides on calls that have lost their link, when a later barrier has ended. answer is that of
// the primary's ledger, and may be empty.
func (o *Order) resolve(orphans []*Call, answer []byte, barrierErr error) {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	in := valuecodec.Reader{Rest: string(answer)}
	for _, c := range orphans {
		known := outcome{fate: fate(in.Byte()), reply: in.Text()}
		if in.Bad != "" || known.fate == fateUnknown {
			known = o.outcomeInLog(c, barrierErr)
		}
		switch {
		case o.calls.sent[c.id] != c: // the Order is closed
		case !wasAnswered(barrierErr) && c.service.isPatient() && !o.isRemoved():
			o.calls.orphans = append(o.calls.orphans, c)
			o.wake()
		case known.fate == fateNotRun: // also if it was answered, but no survivor has its changes
			o.resend(c, &then)
		case known.fate == fateAnswered:
			o.finish(c, bytesOf(known.reply), nil, &then)
		case known.fate == fateReplyLost && c.hasReply:
			o.finish(c, bytesOf(c.reply), nil, &then)
		default:
			o.finish(c, nil, errOutcomeLost, &then)
		}
	}
}

// outcomeInLog returns what the marks that this member has applied say of a call. That needs no ledger, which
// a primary of 7ef80dee lacks, and one that has restarted meanwhile.
func (o *Order) outcomeInLog(c *Call, barrierErr error) outcome {
	switch {
	case barrierErr != nil, c.gaps != o.following.gaps:
		return outcome{}
	case c.ran:
		return outcome{fate: fateOfMarked(c.hasReply), reply: c.reply}
	}
	return outcome{fate: fateNotRun}
}

func (o *Order) failCalls(then *callbacks) {
	for _, c := range o.calls.sent {
		o.finish(c, nil, errClosedInDoubt, then)
	}
	for _, c := range o.calls.waiting {
		o.finish(c, nil, cache.ErrClosed, then)
	}
	o.calls = calls{}
}

// Barrier returns when a write that changes nothing has reached all current copies.
func (o *Order) Barrier(ctx context.Context) error {
	_, err := o.Do(ctx, emptyWrites, nil)
	return err
}
