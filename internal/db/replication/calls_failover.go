// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// This file follows the calls that are in flight when their primary is lost. Each must run exactly once,
// so none may simply be sent again:
//
//  1. choosePrimary notices the new primary, or the link closes. orphanAll then stops waiting for replies.
//  2. Calls.reconcile sends the next primary a barrier, which is a request that changes nothing. It lists
//     the orphaned calls.
//  3. The primary answers the barrier from its ledger of outcomes (answerBarrier). By the time the origin
//     delivers that answer, it has also applied every record that has survived of the old log.
//  4. resolve gives each call that has run its original reply, and queues the other calls again.
//  5. Blocking commands are sent again in batches, so that they do not delay other writes.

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
	if c.blocks {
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

// failOverdueOrphans ends the calls whose outcome is still unknown after maxNoPrimaryWait.
func (cs *Calls) failOverdueOrphans(now time.Time, then *callbacks) {
	for _, c := range cs.sent {
		isOrphan := c.to != nil && c.link == nil
		if !isOrphan || !c.service.asksUntilTimeout() || now.Sub(c.since) <= maxNoPrimaryWait {
			continue
		}
		if onlyReads := cs.readOnly[c.service]; onlyReads != nil && onlyReads(stringOf(c.payload)) {
			cs.finish(c, nil, errNoPrimary, then)
		} else {
			cs.finish(c, nil, errOutcomeOverdue, then)
		}
	}
	cs.orphans = slices.DeleteFunc(cs.orphans, func(c *Call) bool { return cs.sent[c.id] != c })
}

func (cs *Calls) addBarrier(inquiry []byte, now time.Time, done func(answer []byte, err error)) {
	cs.waiting = append(cs.waiting, &Call{service: barrier, payload: inquiry, since: now, done: done})
}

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

// The host that sent a request (its origin) normally finds the outcome in the log, in the mark that
// ends the request's group of changes. A full sync skips those marks. So every host also keeps the
// outcomes in a ledger until their origin confirms that it has them. After a failover the origin
// asks about its open requests, and the new primary answers from its ledger.

// A logPlace is an index in the log of the epoch with the given number.
type logPlace struct{ epochNumber, index uint64 }

func (p logPlace) after(other logPlace) bool {
	return p.epochNumber > other.epochNumber || (p.epochNumber == other.epochNumber && p.index > other.index)
}

// An outcomeLedger holds the outcomes of other hosts' requests that have appeared in this host's
// log.
type outcomeLedger struct {
	mu sync.Mutex // guards the fields below; no other lock is taken under it
	// since is the log position from which the ledger has seen the outcome of every request. It is
	// zero if there is no such position.
	since    logPlace
	accounts map[cache.NodeID]*originAccount
}

// An originAccount holds the recorded outcomes of the requests from one process.
type originAccount struct {
	outcomes  []requestOutcome // in log order
	bytes     int
	forgotten uint64 // the highest request id that was dropped without a confirmation
	// confirmed says which outcomes the origin no longer needs. It may arrive before those outcomes
	// appear in this host's log.
	confirmed confirmation
}

// A requestOutcome is what is known about one request.
type requestOutcome struct {
	id    uint64
	fate  requestFate
	reply string
}

// A requestFate says whether a request has run. The values are part of the wire format.
type requestFate byte

const (
	fateUnknown requestFate = iota
	fateNotRun
	fateAnswered
	fateReplyLost // the request has run, but its reply was not kept
)

// fateOfMarked returns the fate of a request that the log lists as run, with or without its reply.
func fateOfMarked(hasReply bool) requestFate {
	if hasReply {
		return fateAnswered
	}
	return fateReplyLost
}

const (
	// maxAccountBytes limits the bytes that are kept for an origin whose confirmations do not
	// arrive.
	maxAccountBytes = 2 * maxLoggedWriteReply
	outcomeWeight   = 32
)

func (o requestOutcome) weight() int { return outcomeWeight + len(o.reply) }

// A confirmation says that a host no longer needs the outcomes of its requests with ids <= last.
// The ids in the field open are exceptions: those requests are still in flight.
type confirmation struct {
	last uint64
	open []uint64 // ascending
}

func (c *confirmation) covers(id uint64) bool {
	_, isOpen := slices.BinarySearch(c.open, id)
	return id <= c.last && !isOpen
}

// begin records that the ledger sees every outcome from the given log position on. It keeps an
// earlier position if there is one.
func (l *outcomeLedger) begin(at logPlace) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since == (logPlace{}) {
		l.since = at
	}
}

// reset empties the ledger when the local data is discarded. The last records of the old log may
// not have survived, so their outcomes cannot be trusted.
func (l *outcomeLedger) reset() {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.since, l.accounts = logPlace{}, nil
}

func (l *outcomeLedger) accountOf(origin cache.NodeID) *originAccount {
	if l.accounts == nil {
		l.accounts = map[cache.NodeID]*originAccount{}
	}
	a := l.accounts[origin]
	if a == nil {
		a = new(originAccount)
		l.accounts[origin] = a
	}
	return a
}

// note stores an outcome, unless the origin has already confirmed it.
func (l *outcomeLedger) note(origin cache.NodeID, o requestOutcome) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(origin)
	if a.confirmed.covers(o.id) {
		return
	}
	a.outcomes = append(a.outcomes, o)
	a.bytes += o.weight()
	a.shrink(maxAccountBytes)
}

// shrink drops the oldest outcomes until the account has at most the given size.
func (a *originAccount) shrink(bytes int) {
	for a.bytes > bytes {
		oldest := a.outcomes[0]
		a.outcomes[0] = requestOutcome{}
		a.outcomes = a.outcomes[1:]
		a.bytes -= oldest.weight()
		a.forgotten = max(a.forgotten, oldest.id)
	}
	if len(a.outcomes) == 0 {
		a.outcomes = nil
	}
}

func (l *outcomeLedger) receiveConfirmation(origin cache.NodeID, in *valuecodec.Reader) {
	c := confirmation{last: in.Uvarint64()}
	for id := uint64(0); in.Rest != "" && in.Bad == ""; {
		id += in.Uvarint64()
		c.open = append(c.open, id)
	}
	if in.Bad == "" {
		l.confirm(origin, c)
	}
}

func (l *outcomeLedger) confirm(origin cache.NodeID, c confirmation) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(origin)
	a.confirmed = c
	a.outcomes = slices.DeleteFunc(a.outcomes, func(o requestOutcome) bool {
		covered := c.covers(o.id)
		if covered {
			a.bytes -= o.weight()
		}
		return covered
	})
	// Free the array, which may be large after a burst.
	if len(a.outcomes) == 0 {
		a.outcomes = nil
	}
}

// origins returns the processes for which the ledger has an entry.
func (l *outcomeLedger) origins() []cache.NodeID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.accounts))
}

// forget drops the outcomes of a process that may still ask for them. It remembers the highest
// dropped id, so that a later question gets the answer "unknown" rather than "not run".
func (l *outcomeLedger) forget(origin cache.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(origin)
	a.shrink(0)
	a.confirmed = confirmation{}
}

// close drops all outcomes of a process that has exited.
func (l *outcomeLedger) close(origin cache.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.accounts, origin)
}

// answer tells a host whether its requests have run. inquiry lists the requests (see inquiryAbout),
// and the result has the fate and the reply of each.
func (l *outcomeLedger) answer(origin cache.NodeID, inquiry string) (answer []byte) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(origin)
	byID := make(map[uint64]requestOutcome, len(a.outcomes))
	for _, o := range a.outcomes {
		byID[o.id] = o
	}
	for in := (valuecodec.Reader{Rest: inquiry}); in.Rest != "" && in.Bad == ""; {
		id := in.Uvarint64()
		notBefore := logPlace{epochNumber: in.Uvarint64(), index: in.Uvarint64()}
		o, found := byID[id]
		// Answer each id only once, so that repeating an id cannot multiply a large reply.
		delete(byID, id)
		// A missing outcome proves that the request did not run only under two conditions. The
		// ledger must have been recording since the earliest point at which the request could have
		// run, and it must not have dropped the outcome.
		watched := l.since != logPlace{} && !l.since.after(notBefore)
		if !found && watched && id > a.forgotten {
			o.fate = fateNotRun
		}
		answer = valuecodec.AppendText(append(answer, byte(o.fate)), o.reply)
	}
	return answer
}

// inquiryAbout returns the payload of a request that asks the primary whether the given calls have
// run.
func inquiryAbout(calls []*Call) (inquiry []byte) {
	for _, c := range calls {
		inquiry = binary.AppendUvarint(inquiry, c.id)
		inquiry = binary.AppendUvarint(inquiry, c.epochNumber)
		inquiry = binary.AppendUvarint(inquiry, c.notBefore)
	}
	return inquiry
}

// answerBarrier answers a barrier, a request that changes nothing and may ask for the outcomes of
// earlier requests. The outcomes are looked up after the commit, so that they include the requests
// that ran in the same group as the barrier.
func (e *Executor) answerBarrier(r *Request) {
	if r.Local() || len(r.Payload) == 0 {
		r.Answer(nil)
		return
	}
	r.AnswerAfter(func() []byte {
		// If min-replicas-to-write is not met, report no outcomes. The asking host may then
		// acknowledge a write only if it finds the write in its own log.
		if e.core.LacksReplicas() {
			return nil
		}
		return e.core.ledger.answer(r.node, string(r.Payload))
	})
}

// recordOutcomes processes the request outcomes that the log lists at the end of a group of
// changes, after this replica has applied the group. It marks this host's own calls as run, and
// stores the outcomes of other hosts' requests in the ledger.
func (cs *Calls) recordOutcomes(outcomes string) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	for r := (valuecodec.Reader{Rest: outcomes}); r.Rest != "" && r.Bad == ""; {
		node := cache.NodeID(r.Uint64())
		id := r.Uvarint64()
		how := r.Byte()
		included, delayed := how != 0, how == 2
		reply := r.Text()
		cs.core.followed.noteOrigin(node)
		if r.Bad != "" {
			return
		}
		if node != cs.core.config.Node {
			cs.core.ledger.note(node, requestOutcome{id, fateOfMarked(included), strings.Clone(reply)})
			continue
		}
		c := cs.sent[id]
		if c == nil {
			continue
		}
		// The request ran in the group that has just been applied.
		c.notBefore = cs.core.log.Index() - 1
		c.ran = true
		if !included || c.hasReply {
			continue
		}
		c.reply, c.hasReply = strings.Clone(reply), true
		// The reply can be delivered as soon as the group is committed, without waiting for the
		// reply message; see peer_acks.go.
		if cs.core.followed.complete && c.service != barrier && !delayed {
			cs.logged = append(cs.logged, loggedCall{c.id, cs.core.log.Index()})
		}
	}
}

// reconcileOutcomes periodically tells the other hosts which of this host's calls have finished, so
// that they can forget the outcomes. It also drops the outcomes kept for processes that have left
// the member list, and so will never report that.
func (cs *Calls) reconcileOutcomes(now time.Time) {
	if now.Sub(cs.confirmedAt) < cs.core.config.Silence/beatsPerSilence/2 {
		return
	}
	cs.confirmedAt = now
	cs.sendConfirmations()
	for _, origin := range cs.core.ledger.origins() {
		confirms := func(m *member) bool { return m.process == origin && m.replicates }
		if cs.memberList.find(confirms) == nil {
			cs.core.ledger.forget(origin)
		}
	}
}

func (cs *Calls) sendConfirmations() {
	var message []byte
	for _, m := range cs.memberList.members {
		if !m.participates() || m.state.Light || m.confirmed == cs.ended {
			continue
		}
		if message == nil {
			message = cs.confirmation()
		}
		m.confirmed = cs.ended
		m.link.Send(message, false)
	}
}

func (cs *Calls) confirmation() []byte {
	message := binary.AppendUvarint([]byte{confirmMessage}, cs.lastID)
	previous := uint64(0)
	for _, id := range slices.Sorted(maps.Keys(cs.sent)) {
		message = binary.AppendUvarint(message, id-previous)
		previous = id
	}
	return message
}

// After a failover, the blocking commands of thousands of idle workers have to be sent to the new
// primary. The primary runs requests in order of arrival, so all other writes would wait behind
// them. These commands are therefore sent in batches. An empty write follows each batch, and its
// reply shows that the primary is ready for the next one.

// reblockBatch is the number of blocking commands in a batch. The primary needs a few milliseconds
// for them.
const reblockBatch = 128

// reblocking is the state of the batches. core.mu guards it.
type reblocking struct {
	epochNumber uint64    // the latest epoch with an active primary
	since       time.Time // when this host learned of that epoch's active primary
	inFlight    bool      // the empty write of a batch has no reply yet
}

// holdSurplusBlockingCalls sets Call.held for each waiting blocking command that is not part of the
// next batch. Once one is held, so are all later ones, so that blocked clients keep their order.
func (cs *Calls) holdSurplusBlockingCalls(epochNumber uint64, now time.Time) {
	r := &cs.reblocking
	if r.epochNumber != epochNumber {
		r.epochNumber, r.since = epochNumber, now
	}
	room, holds := reblockBatch, false
	if r.inFlight {
		room = 0
	}
	for _, c := range cs.waiting {
		if !c.blocks {
			continue
		}
		// The call was sent to an earlier primary, or has been waiting for this one.
		displaced := c.epochNumber != epochNumber && (c.epochNumber != 0 || c.since.Before(r.since))
		if displaced {
			holds = holds || room == 0
			room--
		}
		c.held = holds
	}
	if holds && !r.inFlight {
		r.inFlight = true
		cs.waiting = append(cs.waiting, &Call{service: emptyWrites, since: now, done: cs.endReblockBatch})
	}
}

// endReblockBatch sends the next batch. It ignores the result of the empty write, because the held
// calls have timeouts of their own.
func (cs *Calls) endReblockBatch([]byte, error) {
	cs.core.mu.Lock()
	defer cs.core.mu.Unlock()
	cs.reblocking.inFlight = false
	cs.core.wake()
}

// A tenure is a period in which this host has had the same active primary without interruption.
type tenure struct {
	epochNumber uint64
	began       time.Time
}

// noteTenure begins or ends a tenure if the primary has changed. The caller must hold core.mu.
func (cs *Calls) noteTenure() {
	epochNumber := cs.core.View().Epoch().First
	switch current := cs.tenure.Load(); {
	case cs.memberList.primaryName() == "":
		cs.tenure.Store(nil)
	case current == nil || current.epochNumber != epochNumber:
		cs.tenure.Store(&tenure{epochNumber, time.Now()})
	}
}

// FailedOverWithin reports whether this host has lacked a primary, or has got a new one, within the
// given time before now. It takes no lock.
func (cs *Calls) FailedOverWithin(d time.Duration) bool {
	current := cs.tenure.Load()
	return current == nil || time.Since(current.began) < d
}
