// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// An origin finds the outcomes of its requests in the end marks of the log, but a refill skips marks. So every
// copy also keeps the outcomes until their origin confirms them, and whichever is the primary answers an inquiry.

// A logPlace is an index in the log of the epoch that has a claim.
type logPlace struct{ epochNumber, index uint64 }

func (p logPlace) after(other logPlace) bool {
	return p.epochNumber > other.epochNumber || (p.epochNumber == other.epochNumber && p.index > other.index)
}

// A outcomeLedger has the outcomes of other members' requests that this copy's log has had.
type outcomeLedger struct {
	mu       sync.Mutex // guards what follows; no lock is taken under it
	since    logPlace   // every mark after it has been noted; zero if there is no such place
	accounts map[cache.NodeID]*originAccount
}

// An originAccount is the part of a ledger for one origin.
type originAccount struct {
	outcomes  []requestOutcome // in the order of the log
	bytes     int
	forgotten uint64       // the largest id that was dropped without a confirmation
	confirmed confirmation // the latest, which may have overtaken the log
}

// An requestOutcome is what is known of one request.
type requestOutcome struct {
	id    uint64
	fate  requestFate
	reply string
}

// The fates of a request. These are wire numbers.
type requestFate byte

const (
	fateUnknown requestFate = iota
	fateNotRun
	fateAnswered
	fateReplyLost // it has run
)

// fateOfMarked returns that of a request in an end mark.
func fateOfMarked(hasReply bool) requestFate {
	if hasReply {
		return fateAnswered
	}
	return fateReplyLost
}

const (
	// maxAccountBytes bounds the bytes that are kept for an origin whose confirmations do not arrive.
	maxAccountBytes = 2 * maxLoggedWriteReply
	outcomeWeight   = 32
)

func (o requestOutcome) weight() int { return outcomeWeight + len(o.reply) }

// A confirmation says that an origin needs no outcome of its requests up to an id, except the open ones.
type confirmation struct {
	last uint64
	open []uint64 // ascending
}

func (c *confirmation) covers(id uint64) bool {
	_, isOpen := slices.BinarySearch(c.open, id)
	return id <= c.last && !isOpen
}

// begin says that no mark will be skipped from a place on. An earlier such place stays.
func (l *outcomeLedger) begin(at logPlace) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.since == (logPlace{}) {
		l.since = at
	}
}

// reset follows the loss of the copy, whose last records may belong to no history.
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

// note keeps an outcome and its reply.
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

// shrink forgets the oldest outcomes.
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
	if len(a.outcomes) == 0 { // a burst leaves no large array
		a.outcomes = nil
	}
}

// origins returns those that have an account.
func (l *outcomeLedger) origins() []cache.NodeID {
	l.mu.Lock()
	defer l.mu.Unlock()
	return slices.Collect(maps.Keys(l.accounts))
}

// forget drops the outcomes of an origin that may still ask for them.
func (l *outcomeLedger) forget(origin cache.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	a := l.accountOf(origin)
	a.shrink(0)
	a.confirmed = confirmation{}
}

// close drops the account of a process that has ended.
func (l *outcomeLedger) close(origin cache.NodeID) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.accounts, origin)
}

// answer returns a fate and a reply for each request of an inquiry.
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
		delete(byID, id) // a repeated id must not multiply a large reply
		watched := l.since != logPlace{} && !l.since.after(notBefore)
		if !found && watched && id > a.forgotten {
			o.fate = fateNotRun
		}
		answer = valuecodec.AppendText(append(answer, byte(o.fate)), o.reply)
	}
	return answer
}

// inquiryAbout returns the payload of a barrier that asks for the outcomes of calls.
func inquiryAbout(calls []*Call) (inquiry []byte) {
	for _, c := range calls {
		inquiry = binary.AppendUvarint(inquiry, c.id)
		inquiry = binary.AppendUvarint(inquiry, c.epochNumber)
		inquiry = binary.AppendUvarint(inquiry, c.notBefore)
	}
	return inquiry
}

// answerBarrier answers an inquiry after the commit, when the ledger has the barrier's own group too.
func (e *Executor) answerBarrier(r *Request) {
	if r.Local() || len(r.Payload) == 0 {
		r.Answer(nil)
		return
	}
	r.AnswerAfter(func() []byte {
		if e.core.LacksReplicas() { // a write may then be answered only by an origin that has it too
			return nil
		}
		return e.core.ledger.answer(r.node, string(r.Payload))
	})
}

// recordOutcomes notes which requests of this member have had an effect, and keeps the outcomes of others.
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
		c.notBefore = cs.core.log.Index() - 1
		c.ran = true
		if !included || c.hasReply {
			continue
		}
		c.reply, c.hasReply = strings.Clone(reply), true
		if cs.core.followed.complete && c.service != barrier && !delayed {
			cs.logged = append(cs.logged, loggedCall{c.id, cs.core.log.Index()})
		}
	}
}

// reconcileOutcomes confirms this member's outcomes, and drops those whose origin sends no confirmations.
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
