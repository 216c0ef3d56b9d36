// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
)

// A pendingRequest tracks a request at its origin, the member to which it was submitted.
type pendingRequest struct {
	request   []byte
	done      func(reply []byte, err error) // nil once the request has completed
	canceled  <-chan struct{}               // closed if the caller no longer waits
	deadline  int                           // tick at which the request times out
	attempt   uint64
	committed *item // the reply, if the leader has sent it ahead of the log entry
}

// requestState holds a member's own requests and, on the leader, the requests waiting to be
// executed.
type requestState struct {
	// unsent and sent hold this member's own requests before and after they are sent to the leader.
	// sent is ordered by attempt number, and all its requests were sent in the term appliedTerm.
	unsent, sent []*pendingRequest
	attempts     uint64
	// awaitingAppend is set after requests have been sent, and holds back further requests until
	// the leader's next append or heartbeat arrives. The leader could not execute them before that
	// append is acknowledged anyway, so they can share a packet with the acknowledgement.
	awaitingAppend bool
	// moved is the largest number of requests that were sent, executed or applied at once in the
	// current step. It measures the load; see fewRequests.
	moved       int
	applied     []item     // the replies in the last applied entry
	unsentDelay batchDelay // on a follower, the wait for more unsent requests
	// the term whose leader was executing a slow request when last heard from, or 0
	busyTerm uint64

	// The remaining fields are used only by the leader.
	queue      []item
	queueDelay batchDelay // the wait for more requests in queue
	proposed   proposal
	logged     []item   // reusable buffer for the replies that go into a log entry
	reached    []uint64 // the members that have been sent the proposed entry
}

// A proposal is the batch that the leader has proposed and that is not yet applied.
type proposal struct {
	term, index uint64
	size        int    // number of requests
	reads       []item // replies that are not in the entry, and are sent after its commit
	// awaited lists the members that must be sent the entry without delay. deciding lists the
	// voters that each form a majority together with the leader.
	awaited, deciding []uint64
}

// batchBytes is the size at which a batch takes no more requests.
const batchBytes = 128 << 10

func (m *member) submit(c *pendingRequest) {
	if m.Witness {
		c.finish(nil, ErrWitness)
		return
	}
	if m.departure != nil {
		c.finish(nil, cache.ErrClosed)
		return
	}
	c.deadline = m.ticks + requestTicks
	m.requests.unsent = append(m.requests.unsent, c)
}

func (c *pendingRequest) finish(reply []byte, err error) {
	if done := c.done; done != nil {
		c.done, c.request = nil, nil
		done(reply, err)
	}
}

func (c *pendingRequest) finished() bool { return c.done == nil }

// abandon stops waiting for a request that was sent. It completes the request with its reply if the
// leader has already reported one, and otherwise with err.
func (c *pendingRequest) abandon(err error) {
	if c.committed != nil {
		c.finish(c.committed.data, nil)
	} else {
		c.finish(nil, err)
	}
}

// serves reports whether this member can send requests to the leader. Replies arrive through the
// log, so a lagging member would not receive them in time.
func (m *member) serves() bool { return m.connected() && m.caughtUp() }

// connected reports whether this member has a leader that executes requests, and has applied an
// entry of the current term. It is false while a disk failure or a split brain (see rivalPeer)
// blocks requests.
func (m *member) connected() bool {
	if m.executor() == 0 || m.blocked != "" {
		return false
	}
	if m.appliedTerm != m.term {
		return false
	}
	return m.rivalPeer() == nil
}

// forward sends the unsent requests to the leader. If there is no leader and none is expected soon,
// it rejects them.
func (m *member) forward() {
	r := &m.requests
	if !m.connected() {
		if len(r.unsent) > 0 && m.ticks-m.served > timeoutTicks && !m.joining() {
			m.refuse(len(r.unsent))
		}
		return
	}
	m.served = m.ticks
	// Keep the requests back while this member lags, or while they can be batched with later
	// requests.
	if len(r.unsent) == 0 || !m.caughtUp() || r.awaitingAppend && len(r.sent) > 0 && !m.leads() {
		return
	}
	if !m.leads() && m.delaysBatch(&r.unsentDelay, len(r.unsent)) {
		return
	}
	// Send the requests now. Only a member with a disk has waited above for more requests. Without
	// a disk, waiting would gain 10 to 20% of throughput with 8 to 16 clients, but costs
	// milliseconds when the requests do not come.
	r.awaitingAppend, r.moved = true, max(r.moved, len(r.sent)+len(r.unsent))
	items, size := r.queue, 0
	if !m.leads() {
		items = make([]item, 0, len(r.unsent))
	}
	// Give each request a new attempt number, and skip requests whose caller has stopped waiting.
	for i, c := range r.unsent {
		select {
		case <-c.canceled:
		default:
			r.attempts++
			c.attempt = r.attempts
			r.sent = append(r.sent, c)
			items = append(items, item{m.id, m.term, c.attempt, c.request})
			size += len(c.request)
		}
		if m.leads() {
			r.queue = items
		} else if size >= batchBytes || i == len(r.unsent)-1 {
			m.post(m.leader, &message{kind: kindRequests, items: items})
			items, size = nil, 0
		}
	}
	clear(r.unsent)
	r.unsent = r.unsent[:0]
}

// refuse fails the n oldest unsent requests.
func (m *member) refuse(n int) {
	kind := cache.ErrNoMajority
	if m.catchingUp() {
		kind = cache.ErrLoading
	}
	err := fmt.Errorf("%w: %s", kind, cmp.Or(m.problem(), "the election took too long"))
	for _, c := range m.requests.unsent[:n] {
		c.finish(nil, err)
	}
	m.requests.unsent = slices.Delete(m.requests.unsent, 0, n)
}

func (m *member) expireRequests() {
	r := &m.requests
	if n, _ := slices.BinarySearchFunc(r.unsent, m.ticks, func(c *pendingRequest, t int) int { return c.deadline - t }); n > 0 {
		m.refuse(n)
	}
	if len(r.sent) > 0 && m.ticks-m.served > timeoutTicks {
		m.failSent(m.problem())
	}
	for _, c := range r.sent {
		if c.deadline < m.ticks || c.committed != nil && !m.caughtUp() {
			c.abandon(fmt.Errorf("%w: the leader did not answer within %v", cache.ErrInDoubt, requestTicks*tickInterval))
		}
	}
	r.sent = slices.DeleteFunc(r.sent, (*pendingRequest).finished)
}

func (m *member) failSent(why string) {
	for _, c := range m.requests.sent {
		c.abandon(fmt.Errorf("%w: %s", cache.ErrInDoubt, why))
	}
	m.requests.sent = nil
}

var errLeaderLost = fmt.Errorf("%w: the leader was lost during a long command, which may have been this one", cache.ErrNoMajority)

// retrySent queues the sent requests again once their term can commit no more entries. If the
// leader was lost while it was busy, slow requests fail instead: such a request may have crashed
// the leader, and would crash the next leader too.
func (m *member) retrySent() {
	r := &m.requests
	for _, c := range r.sent {
		if r.busyTerm == m.appliedTerm && m.Machine.Slow(c.request) {
			c.finish(nil, errLeaderLost)
		}
	}
	r.unsent, r.sent = append(slices.DeleteFunc(r.sent, (*pendingRequest).finished), r.unsent...), nil
}

// sentCall returns the request that a reply is for, or nil.
func (m *member) sentCall(reply *item) *pendingRequest {
	if reply.origin != m.id {
		return nil
	}
	i, ok := slices.BinarySearchFunc(m.requests.sent, reply.attempt, func(c *pendingRequest, n uint64) int { return cmp.Compare(c.attempt, n) })
	if !ok {
		return nil
	}
	return m.requests.sent[i]
}

// reportCommitted sends the replies in a committed entry directly to the members that submitted the
// requests, if they are too far behind to have been sent the entry.
func (m *member) reportCommitted(replies []item) {
	var late []item
	for _, r := range replies {
		if r.origin != m.id && !slices.Contains(m.requests.reached, r.origin) && m.peer(r.origin) != nil {
			late = append(late, r)
		}
	}
	m.sendToOrigins(kindCommitted, late)
}

// noteCommitted saves replies as a fallback in case their log entry does not arrive in time.
// Answering from the entry is preferred, because the client then finds its write in this member's
// state.
func (m *member) noteCommitted(replies []item) {
	for i := range replies {
		if c := m.sentCall(&replies[i]); c != nil {
			c.committed = &replies[i]
		}
	}
}

// completeRequests finishes this member's requests that have a reply in replies.
func (m *member) completeRequests(replies []item) {
	r := &m.requests
	r.moved = max(r.moved, len(replies))
	sent := len(r.sent)
	for i := range replies {
		if c := m.sentCall(&replies[i]); c != nil {
			c.finish(replies[i].data, nil)
		}
	}
	r.sent = slices.DeleteFunc(r.sent, (*pendingRequest).finished)
	if !m.leads() {
		m.startBatchDelay(&r.unsentDelay, sent-len(r.sent), len(r.unsent))
	}
}

// sendReplies sends each reply to the member where its request was submitted.
func (m *member) sendReplies(replies []item) { m.sendToOrigins(kindReplies, replies) }

func (m *member) sendToOrigins(kind uint64, replies []item) {
	slices.SortFunc(replies, func(a, b item) int { return cmp.Compare(a.origin, b.origin) })
	from := 0
	for i, r := range replies {
		if i == len(replies)-1 || replies[i+1].origin != r.origin {
			m.post(r.origin, &message{kind: kind, items: replies[from : i+1]})
			from = i + 1
		}
	}
}

// proposeNext lets the leader take its next step: a membership change, a leadership transfer or a
// batch of requests. It reports whether it took a step.
func (m *member) proposeNext() bool {
	r := &m.requests
	if !m.leads() {
		// A member that does not lead drops the requests that it was sent. Their senders retry them
		// in the next term.
		r.queue = nil
		return false
	}
	// A batch must see the effects of all earlier entries, so wait until they are applied.
	// Executing on top of uncommitted entries would allow two batches in flight, but that is no
	// faster on loopback.
	_, last := m.lastEntry()
	pending := last != m.applied
	if pending {
		return false
	}
	if m.raft.BasicStatus().LeadTransferee != 0 {
		return false
	}
	// due means that a batch is needed even without requests, to advance the clock or to expire
	// keys.
	due := m.clockDue && !m.Witness
	if m.reconcileDue && !due {
		if m.reconcileDue = false; m.reconcile() {
			return true
		}
		due = !m.Witness && m.Machine.Due(m.now())
	}
	// Drop requests from other terms, which their senders retry. A witness executes nothing, so it
	// drops all.
	r.queue = slices.DeleteFunc(r.queue, func(q item) bool {
		return q.term != m.term || m.Witness
	})
	if len(r.queue) == 0 && !due {
		return false
	}
	if m.delaysBatch(&r.queueDelay, len(r.queue)) {
		return false
	}
	if m.quickOnly && slices.ContainsFunc(r.queue, func(q item) bool { return m.Machine.Slow(q.data) }) {
		m.postponed = true
		return false
	}
	m.execute()
	return true
}

// execute runs queued requests as one batch, and proposes an entry with the batch's time, replies
// and effects.
func (m *member) execute() {
	if m.clock == 0 {
		// Only the first batch of a group takes its time from the wall clock.
		m.setClock(m.Wall())
	}
	m.clockDue = false
	r, now := &m.requests, m.now()
	batch := m.Machine.Begin(now)
	var reads []item
	logged, size := r.logged, 0
	for _, q := range r.queue {
		var wrote bool
		q.data, wrote = batch.Execute(q.data)
		// The reply to a write goes into the entry, so that it survives the leader. So does a small
		// reply to another member's read, which saves a message.
		inEntry := wrote || (q.origin != m.id && len(q.data) < m.loggedReads)
		if inEntry {
			logged = append(logged, q)
		} else {
			reads = append(reads, q)
		}
		// End the batch when it is large or has run for a whole tick.
		if size += len(q.data); size+len(batch.Effects()) >= batchBytes || m.now()-now >= tickInterval.Milliseconds() {
			break
		}
	}
	n := len(reads) + len(logged)
	r.proposed = proposal{m.term, m.applied + 1, n, reads, m.urgentReceivers(r.queue[:n]), m.decidingVoters()}
	r.reached = r.reached[:0]
	r.queue, r.moved = slices.Delete(r.queue, 0, n), max(r.moved, len(r.queue))
	entry := binary.AppendUvarint(make([]byte, 0, 16+itemsSize(logged)+len(batch.Effects())), uint64(now))
	must(m.raft.Propose(append(appendItems(entry, logged), batch.Effects()...)))
	clear(logged)
	r.logged = logged[:0]
}
