// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"
	"unsafe"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/base/watchdog"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication/partial"
)

// Executor admits the writers of a term, encloses their changes in groups, and runs the requests of all origins.
// core.mu guards none of its fields.
type Executor struct {
	core       *core
	memberList *MemberList
	ticks      *Ticks
	reads      *Reads
	grants     *Grants
	calls      *Calls
	lead       *Lead

	group     writeGroup
	valueRefs valueRefSource
}

// A Service is what understands the payload of a request. These are wire numbers.
type Service byte

// The services.
const (
	barrier     Service = iota // it does nothing, and is committed like a write
	Commands                   // a cache.Command
	RESP                       // commands of a Redis client
	Revocations                // the deletions of a history that was given up; see package splitbrain
	Batches                    // writes of an import
	emptyWrites                // a group without changes; see Order.Barrier
	comparison                 // the name of a region; see Order.Compare
	Settings                   // the lock of the shared settings; see package shared
	Tiers                      // about the backing tier; see package backing
	services
)

// waitsWithoutTimeout reports whether a call that may have run waits for its outcome without a limit of time. The
// callers of other services have an error for the doubt; see Term.CommitWithoutTimeout.
func (s Service) waitsWithoutTimeout() bool { return s == RESP }

// A Handler runs a request within a group, and calls one of Answer, AnswerAfter, Park, Postpone, Defer and Decline.
type Handler func(r *Request)

// Handle sets the handler of a service. A primary without one declines its requests.
func (e *Executor) Handle(s Service, h Handler) { e.core.queue.handlers[s].Store(&h) }

// A Request is a call as the primary sees it. Its methods are called within a group that has a Term.
type Request struct {
	// Payload must not be changed. If the service has a Decoder, it is valid until the reply has been sent.
	Payload []byte
	// Decoded is the result of that Decoder, or nil.
	Decoded any
	// NeedsReplicas makes the answer depend on Order.ConfirmReplicas.
	NeedsReplicas bool
	// Blocks says that the origin withdraws the request at its timeout. The request then still gets one complete attempt,
	// even if that has been postponed.
	Blocks bool

	executor *Executor
	requestKey
	from        *member // nil: this member
	node        cache.NodeID
	epochNumber uint64
	service     Service
	began       uint64 // the index of the log before it ran
	light       bool   // its origin is a light host
	pooled      bool   // Payload is of borrow.Take
	published   bool
	forbidden   bool                  // to the role of its origin
	withdraw    func()                // of a request that is parked
	after       func() ([]byte, bool) // see ReadAfter
	delayed     bool                  // see AnswerDelayed

	originRoom int64 // see OriginRoom

	invalidations      partial.Wait
	postponed, resumed bool
	withdrawn          bool // while it was postponed; see Blocks
}

type requestKey struct {
	link Link // nil: this member
	id   uint64
}

// The outcomes of a request. These are wire numbers.
type replyStatus byte

const (
	statusDone replyStatus = iota
	statusNotRun
	statusUnsuited
	statusInDoubt
)

func statusOf(err error) replyStatus {
	switch err {
	case nil:
		return statusDone
	case errUndone: // a request is within one group, which a history has whole or not at all
		return statusNotRun
	}
	return statusInDoubt
}

// Local reports whether the request is of this member.
func (r *Request) Local() bool { return r.from == nil }

// OriginRoom returns the memory that the origin has free for one command, as of its last heartbeat. It is 0 for a
// request of this member, and for an origin that has no limit or is too old to announce one.
func (r *Request) OriginRoom() int64 { return r.originRoom }

// Relayed reports whether the origin is not a current copy, and so sends its reads too.
func (r *Request) Relayed() bool { return !r.executor.core.View().IsCurrent(r.node) }

// Answer has a reply sent when the group is committed. It keeps the reply.
func (r *Request) Answer(reply []byte) {
	if invariant.Enabled {
		r.checkAnswer()
	}
	g := &r.executor.group
	g.answers = append(g.answers, groupAnswer{request: r, reply: reply, hasEffect: r.published || r.executor.core.log.Index() != r.began})
	g.bytes += len(reply)
	if r.withdraw != nil {
		delete(r.executor.core.queue.parked, r.requestKey)
	}
}

// Publishes puts the request into the log although it may write nothing, so that it does not run twice. It
// returns the process that has its messages.
func (r *Request) Publishes() cache.NodeID {
	r.published = true
	r.executor.Changing()
	return r.executor.core.config.Node
}

// AnswerAfter is Answer with a reply that a goroutine of its own makes after the commit. If the link ends
// meanwhile, a request that has written is in doubt.
func (r *Request) AnswerAfter(reply func() []byte) {
	r.ReadAfter(func() ([]byte, bool) { return reply(), true })
}

// ReadAfter is AnswerAfter for a request without an effect. Unless its reply is final, the origin sends it again.
func (r *Request) ReadAfter(read func() (reply []byte, final bool)) {
	r.after = read
	r.Answer(nil)
}

// recordsReply reports whether an origin that finds the request in the log may answer its client. It is then one
// replica that has it.
func (r *Request) recordsReply() bool {
	return !r.Local() && (r.after == nil || r.delayed) && (!r.NeedsReplicas || r.executor.core.MinReplicas() <= 1)
}

func (r *Request) committed(err error, position uint64, reply []byte) {
	if err == nil && r.NeedsReplicas {
		err = r.executor.core.ConfirmReplicas()
	}
	if err == nil && r.after != nil {
		go r.replyAfter(position)
		return
	}
	r.executor.holdReply(r, statusOf(err), position, reply)
	if r.pooled && r.after == nil {
		borrow.Return(r.Payload)
		r.Payload, r.pooled = nil, false
	}
}

func (r *Request) replyAfter(position uint64) {
	reply, final := r.after()
	if !final {
		r.Defer()
		return
	}
	r.executor.reply(r, statusDone, position, reply)
}

// KeepPayload makes the Payload valid for good.
func (r *Request) KeepPayload() { r.pooled = false }

// Park leaves the Answer to a later group. Otherwise withdraw is called, under the gate.
func (r *Request) Park(withdraw func()) {
	r.withdraw = withdraw
	r.executor.core.queue.parked[r.requestKey] = r
	if r.Local() {
		r.executor.calls.noteParkedLocally(r.id)
	}
}

// Defer has the origin send the request again soon. It has had no effect.
func (r *Request) Defer() { r.executor.reply(r, statusNotRun, 0, nil) }

// Decline fails a request that has had no effect.
func (r *Request) Decline() { r.executor.reply(r, statusUnsuited, 0, nil) }

func (e *Executor) reply(r *Request, s replyStatus, position uint64, reply []byte) {
	e.holdReply(r, s, position, reply)
	if !r.Local() {
		r.link.Wake()
	}
}

// holdReply leaves a reply to the next flush of its link, so that it shares a packet with the log.
func (e *Executor) holdReply(r *Request, s replyStatus, position uint64, reply []byte) {
	if r.Local() {
		e.calls.handleLocalReply(r.id, s, reply)
		return
	}
	message := borrow.Take(2 + 2*binary.MaxVarintLen64 + min(len(reply), maxLoggedReply))
	message = appendReplyHead(message, r.id, s, position)
	if len(reply) > maxInlinePayload {
		r.link.SendLong(message, reply)
		return
	}
	message = append(message, reply...)
	r.link.Hold(message)
	borrow.Return(message)
}

func appendReplyHead(message []byte, id uint64, s replyStatus, position uint64) []byte {
	message = binary.AppendUvarint(append(message, replyMessage), id)
	return binary.AppendUvarint(append(message, byte(s)), position)
}

// A executorJob is the next thing to run under the gate. One field is set.
type executorJob struct {
	request   *Request
	resume    *Request // see Postpone
	call      func()   // see PostponeFor
	withdraw  requestKey
	abandon   Link // it has ended, or its host is removed, so its parked requests end
	endOfTerm bool // all parked requests go to the next primary
	tick      bool // see ticks.renew
}

// jobQueue has the jobs in the order of their arrival. So a barrier follows whatever came by an earlier link.
type jobQueue struct {
	executor      *Executor // answers the requests
	handlers      [services]atomic.Pointer[Handler]
	decoders      [services]atomic.Pointer[Decoder]
	wakeup        chan struct{}
	parked        map[requestKey]*Request // guarded by the gate
	executorAwake atomic.Bool             // the executor's goroutine is awake
	loops         sync.WaitGroup          // that are running jobs

	mu      sync.Mutex // guards what follows; no lock is taken under it
	stopped bool
	jobs    []executorJob
	next    int // the index of the first that has not been taken
}

// push adds a job for the executor's goroutine.
func (q *jobQueue) push(j executorJob) {
	q.add(j)
	q.wake()
}

// add adds a job that the caller will run, unless it calls wake.
func (q *jobQueue) add(j executorJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, j)
}

func (q *jobQueue) wake() { sleep.Wake(q.wakeup) }

// admitLoop counts a loop in q.loops, unless the executor has stopped.
func (q *jobQueue) admitLoop() (admitted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.stopped {
		q.loops.Add(1)
	}
	return !q.stopped
}

// stop returns when no loop runs jobs any more.
func (q *jobQueue) stop() {
	q.mu.Lock()
	q.stopped = true
	q.mu.Unlock()
	q.loops.Wait()
}

func (q *jobQueue) pending() bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.next < len(q.jobs)
}

// pop takes one job at a time, so that those behind a long script can still be sent back.
func (q *jobQueue) pop() (j executorJob, found bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.next == len(q.jobs) {
		return j, false
	}
	j, q.jobs[q.next] = q.jobs[q.next], executorJob{}
	q.next++
	if 2*q.next >= len(q.jobs) {
		q.jobs, q.next = slices.Delete(q.jobs, 0, q.next), 0
	}
	return j, true
}

// takeRequests takes the requests of clients out of the queue.
func (q *jobQueue) takeRequests() (taken []*Request) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = slices.DeleteFunc(q.jobs, func(j executorJob) bool {
		ofClient := j.request != nil && j.request.service != barrier
		if ofClient {
			taken = append(taken, j.request)
		}
		return ofClient
	})
	return taken
}

func (e *Executor) handleWithdrawal(from *member, in *valuecodec.Reader) {
	id := in.Uvarint64()
	if in.Bad == "" {
		e.core.queue.push(executorJob{withdraw: requestKey{from.link, id}})
	}
}

// bytesOf returns a view that must not be changed.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// stringOf returns a view of bytes that never change.
func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// A group ends after so many requests, or so much time. That bounds the wait of local clients at the gate, and lets
// the followers apply one group while the next runs.
const (
	maxGroupJobs = 20
	maxGroupTime = 2 * time.Millisecond
)

// serve runs the jobs that no loop has run. It returns when ctx has ended, and no job is running.
func (e *Executor) serve(ctx context.Context) {
	watchdog.Run(func(resume func()) bool { return e.serveJobs(ctx, resume) })
	e.core.queue.stop()
}

func (e *Executor) serveJobs(ctx context.Context, resume func()) (relieved bool) {
	q := &e.core.queue
	for {
		q.executorAwake.Store(false)
		select {
		case <-ctx.Done():
			return false
		case <-q.wakeup:
		}
		q.executorAwake.Store(true)
		for more := true; more; more = q.pending() {
			if q.pending() {
				e.core.commandLock.Lock()
				e.runGroup()
			}
			relieved = e.lead.flushInLoop(resume, e.lead.flushLog) // also without a job, for a loop that has been relieved
			if relieved {
				return true
			}
		}
	}
}

// tryGroup runs and sends one group within a shift. It leaves further jobs, or a wait for the gate, to serve.
func (e *Executor) tryGroup() {
	q := &e.core.queue
	admitted := q.admitLoop()
	if !admitted {
		return
	}
	locked := e.core.commandLock.Try(cmdlock.Exclusive)
	if locked {
		e.runGroup()
	}
	q.loops.Done()
	if q.pending() {
		q.wake()
	}
	if locked {
		e.lead.flushLogBy(Files.WriteOutHere)
	}
}

// runGroup is called under the exclusive gate, and unlocks it.
func (e *Executor) runGroup() {
	defer e.core.commandLock.Unlock()
	e.Begin()
	defer e.leaveGroup()
	defer e.closeGroup()
	began := time.Now()
	for done := 0; done < maxGroupJobs && e.group.bytes < maxLoggedReply && time.Since(began) < maxGroupTime; done++ {
		j, found := e.core.queue.pop()
		if !found {
			return
		}
		e.runJob(&j)
	}
}

func (e *Executor) runJob(j *executorJob) {
	switch {
	case j.request != nil:
		e.runRequest(j.request)
	case j.resume != nil:
		e.resume(j.resume)
	case j.call != nil:
		j.call()
	case j.tick:
		e.ticks.runJob()
	case j.withdraw.id != 0:
		e.withdraw(e.core.queue.parked[j.withdraw])
	default:
		byID := func(a, b *Request) int { return cmp.Compare(a.id, b.id) } // the blocked clients of each origin keep their order
		for _, r := range slices.SortedFunc(maps.Values(e.core.queue.parked), byID) {
			if j.endOfTerm || r.link == j.abandon {
				e.unpark(r)
			}
		}
	}
}

func (e *Executor) withdraw(r *Request) {
	if r != nil && r.postponed && r.Blocks {
		r.withdrawn = true
		return
	}
	e.unpark(r)
}

func (e *Executor) unpark(r *Request) {
	if r == nil { // it has been answered
		return
	}
	delete(e.core.queue.parked, r.requestKey)
	r.withdraw()
	r.Defer()
}

func (e *Executor) runRequest(r *Request) {
	if t := e.group.term; t == nil || !t.Lasts() || t.epochNumber != r.epochNumber {
		r.Defer()
		return
	}
	r.began = e.core.log.Index()
	valueRefs := e.beginValueRefs(r)
	if valueRefs {
		defer e.endValueRefs()
	}
	switch {
	case r.forbidden:
		r.Decline()
	case r.service == emptyWrites:
		e.Changing()
		r.Answer(nil)
	case r.service == barrier:
		e.answerBarrier(r)
	case r.service == RESP && e.core.queue.handlers[RESP].Load() == nil: // the role goes to a host with a listener
		r.Defer()
	case r.service >= services || e.core.queue.handlers[r.service].Load() == nil:
		r.Decline()
	default:
		(*e.core.queue.handlers[r.service].Load())(r)
	}
}
