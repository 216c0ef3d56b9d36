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

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/sleep"
	"lateral/internal/base/valuecodec"
	"lateral/internal/base/watchdog"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication/partial"
)

// This file follows a forwarded request on the primary:
//
//  1. The link's read loop decodes the request, and puts it into the job queue (receiveRequest).
//  2. The same loop normally runs the queue itself (WorkInLoop). During a burst, or if the command lock
//     is taken, the executor goroutine does (serve).
//  3. runGroup holds the command lock, and passes each request to the Handler of its Service. The
//     handler's changes reach the log through Append, and the handler calls Request.Answer.
//  4. closeGroup (executor_group.go) records the replies in the log, so that they survive a failover. It
//     registers a commit that sends them (commit.go).

// Executor runs writes on the primary. It tracks the writers in progress, encloses their changes in
// atomic groups, and runs the requests from all hosts. core.mu guards none of its fields.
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

// A Service selects the handler that interprets the payload of a request. The values are part of
// the wire format.
type Service byte

// The services.
const (
	barrier     Service = iota // changes nothing, but is committed like a write
	Commands                   // the payload is one cache.Command
	RESP                       // commands of a Redis client
	retired                    // unused; it keeps the numbers of the later services
	Batches                    // writes of an import
	emptyWrites                // a group without changes; see Calls.Barrier
	comparison                 // compares the hosts' data; the payload is the name of a region
	Settings                   // the lock of the shared settings; see package settingstore
	Tiers                      // requests about the backing tier; see package backing
	Guard                      // predicts what a step would destroy, and saves those keys; see package keyloss
	services
)

// asksUntilTimeout reports whether the origin of a call that may have run keeps asking for its
// outcome until maxNoPrimaryWait has passed. Only Redis commands need that, because their client
// cannot be told "in doubt" except by closing its connection.
func (s Service) asksUntilTimeout() bool { return s == RESP }

// A Handler runs a request within a group, and calls one of Answer, AnswerAfter, Park, Postpone, Defer and Decline.
type Handler func(r *Request)

// Handle sets the handler of a service. A primary declines the requests of a service that has no
// handler.
func (e *Executor) Handle(s Service, h Handler) { e.core.queue.handlers[s].Store(&h) }

// A Request is a call from any host, as the primary sees it. Its methods must be called under the
// exclusive command lock, within a group that began while this host was the active primary (see
// Executor.Term).
type Request struct {
	// Payload must not be modified. If the service has a Decoder, Payload is valid only until the
	// reply has been sent.
	Payload []byte
	// Decoded is the result of the service's Decoder, or nil.
	Decoded any
	// NeedsReplicas makes the request fail after its commit if min-replicas-to-write is no longer
	// met.
	NeedsReplicas bool
	// ReadsCommitted marks a read whose reply depends on no uncommitted write, so that it need not
	// wait for the commits of other keys.
	ReadsCommitted bool
	// Relaxed marks a request that has read and written only relaxed databases; see Term.CommitAs.
	Relaxed bool
	// Blocks marks a blocking command, which its host withdraws when the command's timeout expires.
	// The request still gets one complete attempt to run, even if it is postponed when the
	// withdrawal arrives.
	Blocks bool
	// FromWitness marks a request from a witness, whose reply must reveal nothing about the keys'
	// names or values.
	FromWitness bool

	executor *Executor
	requestKey
	from        *member // the origin; nil if that is this host
	node        cache.NodeID
	epochNumber uint64
	service     Service
	began       uint64 // the log index before the request ran
	light       bool   // the origin is a light host
	pooled      bool   // Payload comes from borrow.Take
	published   bool
	confirms    bool                  // see Confirm
	forbidden   bool                  // the origin's role does not permit the service
	withdraw    func()                // cancels the wait of a request that is left unanswered; see Park
	after       func() ([]byte, bool) // computes the reply after the commit, or is nil; see ReadAfter
	delayed     bool                  // the reply is known, but is held back; see AnswerDelayed

	originRoom       int64 // bytes that the sending host has free for one command, or 0
	originLacksLease bool  // the sending host had no lease at its last heartbeat

	invalidations      partial.Wait
	postponed, resumed bool
	withdrawn          bool // a withdrawal arrived while the request was postponed; see Blocks
}

type requestKey struct {
	link Link // nil for a request from this host
	id   uint64
}

// A replyStatus is the result code in a reply message. The values are part of the wire format.
type replyStatus byte

const (
	statusDone replyStatus = iota
	statusNotRun
	statusUnsuited
	statusInDoubt
	// statusRelaxed is statusDone for a reply that does not have to wait for the origin's next sync.
	// It is sent only to a replica that acknowledges relaxed writes separately.
	statusRelaxed
)

func statusOf(err error, success replyStatus) replyStatus {
	switch err {
	case nil:
		return success
	case errUndone:
		// A request lies within one group, and a group survives a failover completely or not at
		// all.
		return statusNotRun
	}
	return statusInDoubt
}

// Local reports whether the request comes from this host.
func (r *Request) Local() bool { return r.from == nil }

// OriginFreeMemory returns the memory that the origin has free for one command, as of its last heartbeat.
// It is 0 for a request from this host, and for an origin that has no limit.
func (r *Request) OriginFreeMemory() int64 { return r.originRoom }

// Relayed reports whether the origin has no lease, and therefore sends its reads to the primary too. The
// view may still list such a host as in sync, if the view that drops it cannot be stored.
func (r *Request) Relayed() bool {
	return r.originLacksLease || !r.executor.core.View().IsInSync(r.node)
}

// Answer sets the reply, which is sent when the group is committed. It retains the slice.
func (r *Request) Answer(reply []byte) {
	if invariant.Enabled {
		r.checkAnswer()
	}
	g := &r.executor.group
	g.answers = append(g.answers, groupAnswer{request: r, reply: reply, hasEffect: r.published || r.executor.core.log.Index() != r.began})
	if r.confirms {
		r.executor.Changing()
	}
	g.bytes += len(reply)
	if r.withdraw != nil {
		delete(r.executor.core.queue.parked, r.requestKey)
	}
}

// Confirm makes the reply independent of leases, and so of clocks, even if the request changes nothing.
//
// The request's group is then logged even if it is empty, and the reply waits for its commit like the
// reply to a write. Only an in-sync host can become the next primary, and it stops accepting the old
// log first. So the commit proves that no other primary had acknowledged a write when the request
// arrived. All requests of a group share that round trip.
func (r *Request) Confirm() { r.confirms = true }

// MarkPublished notes that the request publishes Pub/Sub messages. The request is then recorded in
// the log even if it changes no key, so that a retry does not publish the messages twice.
// MarkPublished returns the ID of this process, on which the messages are published.
func (r *Request) MarkPublished() cache.NodeID {
	r.published = true
	r.executor.Changing()
	return r.executor.core.config.Node
}

// AnswerAfter answers the request with the result of reply, which is called in a new goroutine
// after the commit. The reply is not in the log, so if the link closes meanwhile, a request that
// has written is in doubt.
func (r *Request) AnswerAfter(reply func() []byte) {
	r.ReadAfter(func() ([]byte, bool) { return reply(), true })
}

// ReadAfter answers a read-only request. After the commit, it calls the given function in a new
// goroutine, and sends its result as the reply. If the function returns final == false, the
// requesting host sends the request again.
func (r *Request) ReadAfter(read func() (reply []byte, final bool)) {
	r.after = read
	r.Answer(nil)
}

// recordsReply reports whether the reply is written to the log, from where the requesting host may
// deliver it to its client. A host that does so only knows that one replica has the write, namely
// itself. So the reply is left out if the write needs more replicas than that.
func (r *Request) recordsReply() bool {
	return !r.Local() && (r.after == nil || r.delayed) && (!r.NeedsReplicas || r.executor.core.MinReplicas() <= 1)
}

// committed is the callback of the request's commit. position is the log index that the origin must
// apply before it delivers the reply.
func (r *Request) committed(err error, success replyStatus, position uint64, reply []byte) {
	if err == nil && r.NeedsReplicas {
		err = r.executor.core.ConfirmReplicas()
	}
	if err == nil && r.after != nil {
		go r.replyAfter(position)
		return
	}
	r.executor.holdReply(r, statusOf(err, success), position, reply)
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

// KeepPayload keeps Payload valid after the reply has been sent.
func (r *Request) KeepPayload() { r.pooled = false }

// Park leaves the request unanswered, so that a later group can call Answer, as for BLPOP. If the
// request is withdrawn first, or its link or term ends, withdraw is called under the command lock.
func (r *Request) Park(withdraw func()) {
	r.withdraw = withdraw
	r.executor.core.queue.parked[r.requestKey] = r
	if r.Local() {
		r.executor.calls.noteParkedLocally(r.id)
	}
}

// Defer returns the request to its origin, which sends it again shortly. The request must have had
// no effect.
func (r *Request) Defer() { r.executor.reply(r, statusNotRun, 0, nil) }

// Decline fails the request with ErrUnsuited. The request must have had no effect.
func (r *Request) Decline() { r.executor.reply(r, statusUnsuited, 0, nil) }

func (e *Executor) reply(r *Request, s replyStatus, position uint64, reply []byte) {
	e.holdReply(r, s, position, reply)
	if !r.Local() {
		r.link.Wake()
	}
}

// holdReply queues a reply until its link is next flushed, so that the reply shares a packet with
// the log records.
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

// An executorJob is a piece of work that runs under the exclusive command lock. Exactly one field
// is set.
type executorJob struct {
	request  *Request
	resume   *Request // a postponed request to run again
	call     func()   // a function to run; see PostponeFor
	withdraw requestKey
	// abandon is a link whose parked requests must be canceled, because it has closed, or its host
	// was removed or has stopped responding.
	abandon Link
	// endOfTerm returns all waiting requests to their hosts, which resend them to the next primary.
	endOfTerm bool
	tick      bool // record the primary's time for key expiry; see Ticks.renew
}

// A jobQueue holds the executor's jobs in order of arrival. When a host reconnects and asks whether
// its earlier requests have run, the question is therefore handled after all of those requests.
type jobQueue struct {
	executor *Executor // answers the requests
	handlers [services]atomic.Pointer[Handler]
	decoders [services]atomic.Pointer[Decoder]
	wakeup   chan struct{}
	// parked holds the requests that are left waiting, as for BLPOP. The command lock guards it.
	parked        map[requestKey]*Request
	executorAwake atomic.Bool    // the executor goroutine is running jobs
	loops         sync.WaitGroup // counts the read loops that are running jobs inline

	mu      sync.Mutex // guards the fields below; no other lock is taken under it
	stopped bool
	jobs    []executorJob
	next    int // the index of the first job that has not been popped
}

// push adds a job, and wakes the executor goroutine.
func (q *jobQueue) push(j executorJob) {
	q.add(j)
	q.wake()
}

// add adds a job without waking the executor. The caller must either run the job or call wake.
func (q *jobQueue) add(j executorJob) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.jobs = append(q.jobs, j)
}

func (q *jobQueue) wake() { sleep.Wake(q.wakeup) }

// admitLoop adds a link's read loop to q.loops before the loop runs jobs itself. It returns false
// if the executor has stopped.
func (q *jobQueue) admitLoop() (admitted bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if !q.stopped {
		q.loops.Add(1)
	}
	return !q.stopped
}

// stop keeps read loops from running further jobs, and waits for the jobs that they are running.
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

// pop removes the next job. Jobs are taken one at a time, so that the requests behind a long script
// stay in the queue, from where they can be returned to their origins.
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

// takeRequests removes and returns all queued requests except barriers, which are internal and
// change nothing.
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

// bytesOf returns the bytes of s without copying them. The result must not be modified.
func bytesOf(s string) []byte { return unsafe.Slice(unsafe.StringData(s), len(s)) }

// stringOf returns b as a string without copying it. b must not be modified while the string is in
// use.
func stringOf(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }

// A group ends after maxGroupJobs jobs or maxGroupTime. That limits how long local clients wait for
// the command lock, and lets the replicas apply one group while the next one runs.
const (
	maxGroupJobs = 32
	maxGroupTime = 2 * time.Millisecond
)

// serve is the executor goroutine, which runs the jobs that no read loop has run inline. It returns
// when ctx is done and no job is running.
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
			// Flush even if there was no job: a read loop or event loop that could not flush the
			// log itself wakes this goroutine to do it.
			relieved = e.lead.flushInLoop(resume, e.lead.flushLog)
			if relieved {
				return true
			}
		}
	}
}

// tryGroup runs and sends one group on behalf of a read loop, under the watchdog's supervision. If
// the command lock is taken, or more jobs remain, it wakes the executor goroutine instead of
// waiting.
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

// runGroup runs queued jobs as one group. The caller has taken the command lock exclusively, and
// runGroup releases it.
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
		// This host has stopped accepting writes, or a link has closed. Return the affected waiting
		// requests in id order, so that the blocked clients of each host keep their order.
		byID := func(a, b *Request) int { return cmp.Compare(a.id, b.id) }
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

// unpark cancels a waiting request, such as a BLPOP, and tells its host that it has not run.
func (e *Executor) unpark(r *Request) {
	// The request has already been answered.
	if r == nil {
		return
	}
	delete(e.core.queue.parked, r.requestKey)
	r.withdraw()
	r.Defer()
}

// runRequest passes a request to the handler of its service, within the current group.
func (e *Executor) runRequest(r *Request) {
	// A request runs only in the epoch that it was sent to. The origin relies on that when it asks
	// for the outcome after a failover.
	if t := e.group.term; t == nil || !t.IsActive() || t.epochNumber != r.epochNumber {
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
	case r.service == RESP && e.core.queue.handlers[RESP].Load() == nil:
		// This host has no Redis listener. The origin retries until a host with a listener has
		// become the primary.
		r.Defer()
	case r.service >= services || e.core.queue.handlers[r.service].Load() == nil:
		r.Decline()
	default:
		(*e.core.queue.handlers[r.service].Load())(r)
	}
}

// Every write waits while another write holds the command lock. So the work that needs neither the
// data nor the replication state, such as decoding, is done when the request arrives, in the read
// loop of its link.

// A Decoder parses the payload of a request, and returns the value for Request.Decoded. It is used
// only for payloads of up to borrow.MaxPooled bytes, and may be called concurrently.
type Decoder func(payload string) any

// Decode sets the decoder of a service.
func (e *Executor) Decode(s Service, d Decoder) { e.core.queue.decoders[s].Store(&d) }

func isRequest(message string) bool { return message != "" && message[0] == requestMessage }

// receiveRequest parses a request message and queues the request. If lent is true, the message is
// valid only during the call, so the payload is copied. Otherwise the request refers to the
// message.
func (e *Executor) receiveRequest(from cache.NodeID, message string, lent bool) error {
	in := valuecodec.Reader{Rest: message[1:]}
	r := &Request{executor: e}
	r.id, r.epochNumber, r.service = in.Uvarint64(), in.Uvarint64(), Service(in.Byte())
	if in.Bad != "" {
		return errMessage
	}
	decode := e.decoderOf(r.service, in.Rest)
	switch {
	case lent && decode != nil:
		r.Payload, r.pooled = append(borrow.Take(len(in.Rest)), in.Rest...), true
	case lent:
		r.Payload = bytesOf(borrow.Join("", in.Rest))
	default:
		r.Payload = bytesOf(in.Rest)
	}
	if decode != nil {
		r.Decoded = (*decode)(stringOf(r.Payload))
	}
	return e.enqueue(from, r)
}

// decoderOf returns the decoder of a service, or nil. It also returns nil for a long payload,
// because decoding that would keep the read loop from handling heartbeats.
func (e *Executor) decoderOf(s Service, payload string) *Decoder {
	if s >= services || len(payload) > borrow.MaxPooled {
		return nil
	}
	return e.core.queue.decoders[s].Load()
}

// enqueue records the origin of a request, and adds the request to the job queue. It does not wake
// the executor; see Replicator.WorkInLoop.
func (e *Executor) enqueue(from cache.NodeID, r *Request) error {
	e.core.mu.Lock()
	defer e.core.mu.Unlock()
	m := e.memberList.members[from]
	if m == nil || m.link == nil || !m.replicates {
		return errMessage
	}
	r.from, r.link, r.node, r.light = m, m.link, m.process, m.state.Light
	r.originRoom, r.originLacksLease = m.workRoom, !m.received.Leased
	// The keys that a light host is allowed to cache point into the payload until they are sent, so
	// the buffer must not be reused.
	r.pooled = r.pooled && !r.light
	if e.core.state.Busy {
		// A long script is running. The reconcile pass returns the request to its origin.
		e.core.wake()
	}
	origin := e.core.roleOf(m)
	if m.received.View.Epoch() != e.core.View().Epoch() || origin == cache.RemovedPeer || (r.service == RESP && e.isFromBacklog(m)) {
		// The sender is in another epoch or has been removed, or its client may have given up. No primary has
		// epoch number 0, so the request will be returned as not run.
		r.epochNumber = 0
	}
	r.forbidden = !r.service.permits(origin)
	r.FromWitness = origin == cache.WitnessPeer
	e.core.queue.add(executorJob{request: r})
	return nil
}

// Waking a thread costs more than a SET. So a loop that has read a request or a log record does the
// remaining work itself before it reads again: it runs the request, writes the files, and sends the
// log, the reply or the acknowledgement.
//
// A long command or a stalled disk can block that goroutine, while heartbeats and other clients
// need the loop. The watchdog then continues the loop in a new goroutine; see package watchdog. It
// does so immediately for a long script, and otherwise within half a heartbeat interval.

// WorkInLoop does the work that earlier calls of Receive and Following.ReceiveLog have left: it
// runs queued requests, and writes applied records to the files. A read loop calls it when it has
// no complete message left. more is true if another message is already arriving.
//
// resume continues the caller's loop. If WorkInLoop returns true, the watchdog has called resume in
// another goroutine, and the caller must exit the loop.
func (o *Replicator) WorkInLoop(more bool, resume func()) (relieved bool) {
	runs := o.queue.pending()
	// During a burst, the loop keeps decoding while the executor goroutine runs the requests.
	if runs && (more || o.queue.executorAwake.Load()) {
		o.queue.wake()
		runs = false
	}
	unwritten := o.Following.lastUnwritten()
	if !runs && unwritten == nil {
		return false
	}
	shift := o.watchdog.Begin(resume)
	if shift == nil {
		o.delegate()
		return false
	}
	if runs {
		o.Executor.tryGroup()
	}
	if unwritten != nil {
		o.Syncs.writeOut(Files.WriteOutHere)
		o.Following.noteWritten(unwritten)
	}
	return o.watchdog.End(shift)
}

// FlushInLoop sends the submitted requests and the log, on behalf of an event loop. If writing the
// files blocks, the watchdog calls resume in another goroutine; FlushInLoop then returns true, and
// the caller must exit the loop.
func (o *Replicator) FlushInLoop(resume func()) (relieved bool) {
	o.Calls.sendSubmitted()
	// If the watchdog cannot supervise another write to the files, wake the executor instead. It
	// flushes the log even if it has no job.
	return o.Lead.flushInLoop(resume, o.queue.wake)
}

// delegate passes the work that read loops normally do inline to background goroutines, so that a
// stalled disk cannot block the loops.
func (o *Replicator) delegate() {
	o.queue.wake()
	o.mu.Lock()
	defer o.mu.Unlock()
	o.Following.awaitFiles()
}
