// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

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
