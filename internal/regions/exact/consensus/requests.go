// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"cmp"
	"encoding/binary"
	"fmt"
	"slices"

	"lateral/cache"
)

// A pendingRequest is a request at its origin.
type pendingRequest struct {
	request   []byte
	done      func(reply []byte, err error) // nil once it is answered
	canceled  <-chan struct{}               // closed if the caller no longer waits
	deadline  int                           // tick
	attempt   uint64
	committed *item // its reply, if the leader has sent that ahead of the entry
}

type requestState struct {
	unsent, sent []*pendingRequest // sent is ordered by attempt, and all of it is of appliedTerm
	attempts     uint64
	// awaitingAppend holds further requests back until the leader's next entry or heartbeat. They could
	// not be executed before that entry is acknowledged, and share a packet with the acknowledgement.
	awaitingAppend bool
	moved          int        // the most requests that this step has sent, executed or applied at once
	applied        []item     // the replies in the last entry
	unsentDelay    batchDelay // of a follower's unsent requests
	busyTerm       uint64     // the term whose leader was executing a slow request when it was last heard

	// Of the leader.
	queue      []item
	queueDelay batchDelay // of the queue
	proposed   proposal
	logged     []item   // room for the replies of a batch
	reached    []uint64 // the members that have been sent the proposed entry
}

// A proposal is the batch that awaits its commit.
type proposal struct {
	term, index       uint64
	size              int      // in requests
	reads             []item   // replies that are not in the entry
	awaited, deciding []uint64 // see traffic.go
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

// abandon ends a request that was sent, with its reply if that is known.
func (c *pendingRequest) abandon(err error) {
	if c.committed != nil {
		c.finish(c.committed.data, nil)
	} else {
		c.finish(nil, err)
	}
}

// serves reports whether requests can be sent. Their replies come with the log, so a member that
// lags would not get them in time.
func (m *member) serves() bool { return m.connected() && m.caughtUp() }

// connected reports whether this member follows a leader that executes requests.
func (m *member) connected() bool {
	if m.executor() == 0 || m.blocked != "" {
		return false
	}
	if m.appliedTerm != m.term {
		return false
	}
	return m.rivalPeer() == nil
}

// forward sends requests to the leader, or refuses them if none is to be expected soon.
func (m *member) forward() {
	r := &m.requests
	if !m.connected() {
		if len(r.unsent) > 0 && m.ticks-m.served > timeoutTicks && !m.joining() {
			m.refuse(len(r.unsent))
		}
		return
	}
	m.served = m.ticks
	if len(r.unsent) == 0 || !m.caughtUp() || r.awaitingAppend && len(r.sent) > 0 && !m.leads() {
		return
	}
	if !m.leads() && m.delaysBatch(&r.unsentDelay, len(r.unsent)) {
		return
	}
	// Without a disk, waiting for the next requests of clients that were just answered gains 10 to 20 % of throughput
	// with 8 to 16 of them, and costs milliseconds when they do not come.
	r.awaitingAppend, r.moved = true, max(r.moved, len(r.sent)+len(r.unsent))
	items, size := r.queue, 0
	if !m.leads() {
		items = make([]item, 0, len(r.unsent))
	}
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

// retrySent is called when the term of the sent requests can have no more entries. A request that
// may have ended the leader's process is not repeated, as it would end the next too.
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

// reportCommitted sends the replies of a committed entry to origins that are too far behind to
// have been sent the entry.
func (m *member) reportCommitted(replies []item) {
	var late []item
	for _, r := range replies {
		if r.origin != m.id && !slices.Contains(m.requests.reached, r.origin) && m.bothSupport(m.peer(r.origin), versionCommitted) {
			late = append(late, r)
		}
	}
	m.sendToOrigins(kindCommitted, late)
}

// noteCommitted keeps replies in case their entry does not come in time. A client that is answered
// from the entry finds its write in the local copy.
func (m *member) noteCommitted(replies []item) {
	for i := range replies {
		if c := m.sentCall(&replies[i]); c != nil {
			c.committed = &replies[i]
		}
	}
}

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

// sendReplies sends replies to their origins.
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

// proposeNext proposes the next entry, if there is one, and reports whether it has.
func (m *member) proposeNext() bool {
	r := &m.requests
	if !m.leads() {
		r.queue = nil // the origins repeat them in the next term
		return false
	}
	// A batch must see the effects of all earlier entries. Executing on uncommitted ones would allow
	// two in flight, which is no faster on loopback.
	_, last := m.lastEntry()
	pending := last != m.applied
	if pending {
		return false
	}
	if m.raft.BasicStatus().LeadTransferee != 0 {
		return false
	}
	due := m.clockDue && !m.Witness
	if m.reconcileDue && !due {
		if m.reconcileDue = false; m.reconcile() {
			return true
		}
		due = !m.Witness && m.Machine.Due(m.now())
	}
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

func (m *member) execute() {
	if m.clock == 0 {
		m.setClock(m.Wall())
	}
	m.clockDue = false
	r, now := &m.requests, m.now()
	m.reportOutdated()
	batch := m.Machine.Begin(now)
	var reads []item
	logged, size := r.logged, 0
	for _, q := range r.queue {
		var wrote bool
		q.data, wrote = batch.Execute(q.data)
		inEntry := wrote || (q.origin != m.id && len(q.data) < m.loggedReads)
		if inEntry {
			logged = append(logged, q)
		} else {
			reads = append(reads, q)
		}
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
