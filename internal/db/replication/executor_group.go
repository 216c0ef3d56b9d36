// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication/replica"
)

// The changes that are made under one hold of the exclusive command lock form a group, which every
// replica applies atomically.

// A writeGroup collects the changes that are made while the command lock is held exclusively. In
// the log, a begin mark and an end mark enclose them, and replicas apply the group completely or
// not at all.
type writeGroup struct {
	open    atomic.Bool
	partial atomic.Bool // the regions contain only part of a group; see Executor.AwaitGroupBoundary

	// mu guards marked, and is held whenever open is cleared. It is needed because an eviction may
	// write concurrently with the holder of the command lock.
	mu sync.Mutex
	// marked is true once the begin mark has been logged.
	marked bool

	// The command lock guards the following fields.
	term    *Term // nil if this host was not the active primary when the group began
	answers []groupAnswer
	bytes   int // the total size of the replies in answers
}

// A groupAnswer is a reply that is sent once its group is committed.
type groupAnswer struct {
	request   *Request
	reply     []byte
	hasEffect bool // false if running the request again would be harmless
}

// The first byte of a mark.
const (
	beginMark = string(rune(replica.BeginMark))
	endMark   = replica.EndMark
)

// The mark that ends a group in the log contains the replies to the group's requests. Every replica
// receives them, so their size is limited. If a write's reply is too large for the mark, and the
// link to the primary closes before the reply message arrives, the write is in doubt.
const (
	maxLoggedReply      = 1 << 20
	maxLoggedWriteReply = 8 << 20
	// Once an end mark has reached maxEndMarkBytes, only replies of up to maxLoggedReply bytes are
	// added to it.
	maxEndMarkBytes = 32 << 20
)

// Begin starts a group. The caller holds the command lock exclusively.
func (e *Executor) Begin() {
	e.group.term = e.Enter()
	e.Resume()
}

// Resume starts a new group after Suspend, in the same term.
func (e *Executor) Resume() {
	if invariant.Enabled {
		e.checkGroup(false)
	}
	e.noteGroupBoundary()
	e.group.open.Store(true)
	e.core.config.Atomic(true)
}

// Term returns the term (period as the active primary) in which the current group began, or nil.
// The group counts as a writer of that term, so it may finish even if the term ends.
func (e *Executor) Term() *Term { return e.group.term }

// Changing must be called before a change to a database is appended to the log. At the first change
// of a group, it logs the begin mark.
func (e *Executor) Changing() {
	g := &e.group
	if !g.open.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open.Load() || g.marked {
		return
	}
	g.partial.Store(true)
	// Log the mark if any writer is registered. Checking g.term is not enough: a writer may still
	// be running after this host has stopped accepting new writes, and a group that it begins then
	// has a nil term.
	needed := e.core.writers.Load() > 0
	g.marked = needed
	if g.marked {
		e.core.appendMark(beginMark)
	}
}

// End ends the group, and sends it if a reply or a read is waiting for it. The caller then releases
// the command lock.
func (e *Executor) End() {
	e.Suspend()
	e.leaveGroup()
}

func (e *Executor) leaveGroup() {
	if e.group.term != nil {
		e.group.term = nil
		e.Leave()
	}
}

// Suspend ends the current group and sends it, but keeps the caller registered as a writer. The
// group's earlier requests then need not wait for a long script. Resume starts the next group.
func (e *Executor) Suspend() {
	due := e.closeGroup()
	if due {
		e.lead.flushLog()
	}
}

// closeGroup logs the end mark, and starts the commits of the group's replies. It reports whether a
// reply or a read is waiting for the log to be flushed.
func (e *Executor) closeGroup() (due bool) {
	if invariant.Enabled {
		e.checkGroup(true)
	}
	g := &e.group
	// A group without changes has no begin mark, and needs no end mark.
	g.mu.Lock()
	marked := g.marked
	if marked {
		e.core.appendMark(e.recordAnswers())
	}
	g.marked = false
	g.open.Store(false)
	g.partial.Store(false)
	g.mu.Unlock()
	e.noteGroupBoundary()
	// The files are at a group boundary, so their position can be recorded exactly.
	if marked {
		e.core.marker.mark(e.core.log, true)
	}
	e.core.config.Atomic(false)

	answered := len(g.answers) > 0
	if answered {
		e.commitAnswers()
	}
	awaited := e.reads.awaitGroup.Swap(false)
	return answered || awaited
}

// recordAnswers adds the outcomes of the group's requests to the ledger, and returns the end mark
// that lists them.
func (e *Executor) recordAnswers() string {
	g := &e.group
	mark := make([]byte, 1, 1+24*len(g.answers)+min(g.bytes, maxLoggedReply))
	mark[0] = endMark
	for _, a := range g.answers {
		included := a.request.recordsReply() && a.fitsAfter(len(mark)) && (a.hasEffect || !(a.request.light || a.request.confirms))
		// A request that had no effect can be left out, because its origin may safely send it
		// again.
		if !included && !a.hasEffect {
			continue
		}
		reply := ""
		if included {
			reply = stringOf(a.reply)
		}
		mark = binary.BigEndian.AppendUint64(mark, uint64(a.request.node))
		mark = binary.AppendUvarint(mark, a.request.id)
		mark = valuecodec.AppendText(append(mark, byte(bit(included)+bit(included && a.request.delayed))), reply)
		if !a.request.Local() {
			e.core.ledger.note(a.request.node, requestOutcome{a.request.id, fateOfMarked(included), reply})
		}
	}
	return stringOf(mark)
}

// fitsAfter reports whether the reply may be added to an end mark that already has the given size.
func (a *groupAnswer) fitsAfter(bytes int) bool {
	if len(a.reply) <= maxLoggedReply {
		return true
	}
	return a.hasEffect && len(a.reply) <= maxLoggedWriteReply && bytes+len(a.reply) <= maxEndMarkBytes
}

// commitAnswers adds a pending commit for each reply of the group.
func (e *Executor) commitAnswers() {
	var then callbacks
	e.core.mu.Lock()
	defer e.core.unlock(&then)
	g, position := &e.group, e.core.logEnd()
	for _, a := range g.answers {
		origin, awaits := a.request.from, position
		// Normally the requesting host applies the log up to position before it answers its client,
		// so the commit need not wait for that host. A host that is not in sync answers at once: it
		// is sent no position, and the commit makes no exception for it.
		if e.repliesAtOnce(a.request) {
			origin, awaits = nil, 0
		}
		// An in-sync host may relay its reads because its disk has stalled. A read that has seen only committed
		// writes does not wait for that disk: the host has those writes already, should it get a lease again.
		isSettled := a.request.ReadsCommitted && !a.hasEffect && !a.request.confirms
		if isSettled && a.request.originLacksLease {
			awaits = 0
		}
		success := statusDone
		if f := e.lead.replicas[a.request.node]; a.request.Relaxed && origin != nil && f != nil && f.ackedRelaxed > 0 {
			success = statusRelaxed
		}
		done := func(err error) { a.request.committed(err, success, awaits, a.reply) }
		e.lead.addCommit(pendingCommit{position: position, origin: origin, link: a.request.link, term: g.term, done: done,
			isSettled: isSettled, isRelaxed: a.request.Relaxed}, &then)
	}
	clear(g.answers)
	g.answers, g.bytes = g.answers[:0], 0
	e.lead.advanceLocked(&then)
}

// Apply calls f, which applies a group from the primary, under the exclusive command lock so that
// no client sees part of it. It then records the outcomes that the group's end mark lists.
func (e *Executor) Apply(mark string, f func() error) error {
	e.core.commandLock.Lock()
	if invariant.Enabled {
		e.checkGroup(false)
	}
	e.group.partial.Store(true)
	e.core.config.Atomic(true)
	err := f()
	e.core.config.Atomic(false)
	e.group.partial.Store(false)
	e.core.commandLock.Unlock()
	if err == nil && len(mark) > 1 {
		e.calls.recordOutcomes(mark[1:])
	}
	return err
}

// AwaitGroupBoundary waits until no atomic group of changes is partly applied. A single-key read
// that calls it first needs no command lock. The read may still see a change of the next group, but
// the client's following read then waits for the rest of that group, so the group appears atomic.
func (e *Executor) AwaitGroupBoundary() {
	if e.group.partial.Load() {
		e.core.commandLock.RLock()
		defer e.core.commandLock.RUnlock()
	}
}

// repliesAtOnce reports whether the origin of a request can deliver the reply without waiting for
// the log. That is the case if the origin is not in sync, because it then answers no reads locally.
func (e *Executor) repliesAtOnce(r *Request) bool {
	return !r.Local() && r.service != barrier && !e.core.View().IsInSync(r.node)
}

// noteGroupBoundary records that the regions reflect the entire log. It is called between groups,
// under the exclusive command lock. It does nothing on a replica, whose log may be ahead of its
// regions even then.
func (e *Executor) noteGroupBoundary() {
	if e.group.term != nil {
		e.core.log.NoteGroupBoundary()
	}
}

// Append adds a change of a database to the log. The change is sent by the next Calls.Flush. Only
// the primary logs changes, so other hosts drop it. Append returns the record's index, or 0 if it has
// dropped the change.
func (e *Executor) Append(c *cache.Change, head string) (index uint64) {
	e.Changing()
	// If no writer is registered, the region has made this change on its own. Register as a writer,
	// which fails unless this host is the active primary.
	if e.core.writers.Load() == 0 {
		term := e.Enter()
		if term == nil {
			return 0
		}
		defer e.Leave()
	}
	e.grants.changing(c)
	index = e.core.log.Append(c, head)
	if value := c.Element.Value.Bytes; len(value) >= minValueRefBytes && c.Op == cache.Put {
		e.valueRefs.note(index, value)
	}
	return index
}

// checkGroup verifies that the command lock is held exclusively, and that the group's open flag has
// the given value. It is called in builds with invariant checks. No message from another host can
// make it fail.
func (e *Executor) checkGroup(open bool) {
	shared := e.core.commandLock.Try(cmdlock.Shared)
	if shared {
		e.core.commandLock.RUnlock()
	}
	invariant.Check(!shared, "a group is used without the gate")
	invariant.Check(e.group.open.Load() == open, "groups nest, or one is used after its end")
}

// checkAnswer verifies that an answer will be committed with its changes, and only once.
func (r *Request) checkAnswer() {
	g := &r.executor.group
	r.executor.checkGroup(true)
	invariant.Check(g.term != nil, "a request is answered outside a term")
	for _, a := range g.answers {
		invariant.Check(a.request != r, "a request is answered twice")
	}
}
