// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"encoding/binary"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/cmdlock"
	"lateral/internal/db/replication/replica"
)

// A writeGroup is what is written under one exclusive hold of the gate. Marks enclose it in the log, and
// other members apply it as a whole or not at all.
type writeGroup struct {
	open    atomic.Bool
	partial atomic.Bool // the regions have a part of a group; see AwaitWhole

	mu     sync.Mutex // guards marked, and the changes of open; an eviction may write beside the gate's holder
	marked bool

	// These belong to the holder of the gate.
	term    *Term // nil if this member did not act when the group began
	answers []groupAnswer
	bytes   int // of their replies
}

type groupAnswer struct {
	request   *Request
	reply     []byte
	hasEffect bool // else the request may as well run again
}

// The first byte of a mark.
const (
	beginMark = string(rune(replica.BeginMark))
	endMark   = replica.EndMark
)

// The replies in an end mark go to every copy, so their size is bounded. A write with a larger reply is in doubt if
// the link with the primary ends before that has arrived.
const (
	maxLoggedReply      = 1 << 20
	maxLoggedWriteReply = 8 << 20
	maxEndMarkBytes     = 32 << 20 // beyond it a mark takes only replies up to maxLoggedReply
)

// Begin begins a group. The caller has locked the gate exclusively.
func (e *Executor) Begin() {
	e.group.term = e.Enter()
	e.Resume()
}

// Resume begins the group that follows Suspend.
func (e *Executor) Resume() {
	if invariant.Enabled {
		e.checkGroup(false)
	}
	e.noteGroupBoundary()
	e.group.open.Store(true)
	e.core.config.Atomic(true)
}

// Term returns that in which the current group began, or nil. It lasts for the group as for a writer.
func (e *Executor) Term() *Term { return e.group.term }

// Changing is called before a change of an ordered region is appended to the log.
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
	needed := e.core.writers.Load() > 0 // a writer may outlast its term, and the group then has none
	g.marked = needed
	if g.marked {
		e.core.appendMark(beginMark)
	}
}

// End ends a group, and sends it. The caller unlocks the gate next.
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

// Suspend sends the group so far, and keeps its term. Earlier requests then need not wait for a long script.
func (e *Executor) Suspend() {
	due := e.closeGroup()
	if due {
		e.lead.flushLog()
	}
}

// closeGroup reports whether something waits for the next flush.
func (e *Executor) closeGroup() (due bool) {
	if invariant.Enabled {
		e.checkGroup(true)
	}
	g := &e.group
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

// recordAnswers enters the outcomes of the group in the ledger, and returns its end mark.
func (e *Executor) recordAnswers() string {
	g := &e.group
	mark := make([]byte, 1, 1+24*len(g.answers)+min(g.bytes, maxLoggedReply))
	mark[0] = endMark
	for _, a := range g.answers {
		included := a.request.recordsReply() && a.fitsAfter(len(mark)) && (a.hasEffect || !a.request.light)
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

// fitsAfter reports whether an end mark that has so many bytes takes the reply.
func (a *groupAnswer) fitsAfter(bytes int) bool {
	if len(a.reply) <= maxLoggedReply {
		return true
	}
	return a.hasEffect && len(a.reply) <= maxLoggedWriteReply && bytes+len(a.reply) <= maxEndMarkBytes
}

func (e *Executor) commitAnswers() {
	var then callbacks
	e.core.mu.Lock()
	defer e.core.unlock(&then)
	g, position := &e.group, e.core.logEnd()
	for _, a := range g.answers {
		origin, awaits := a.request.from, position
		if e.repliesAtOnce(a.request) {
			origin, awaits = nil, 0
		}
		done := func(err error) { a.request.committed(err, awaits, a.reply) }
		patient := a.request.Local() && a.request.service.waitsWithoutTimeout() // another origin inquires by itself
		e.lead.addCommit(pendingCommit{position: position, origin: origin, link: a.request.link, term: g.term, noTimeout: patient, done: done}, &then)
	}
	clear(g.answers)
	g.answers, g.bytes = g.answers[:0], 0
	e.lead.advanceLocked(&then)
}

// Apply calls f, which applies a group of another member, while no client reads. mark is its end mark.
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

// AwaitWhole returns when the regions have no part of a group. A read of one key that begins with it
// needs no gate: if it sees a change of the next group, the next read waits for the rest.
func (e *Executor) AwaitWhole() {
	if e.group.partial.Load() {
		e.core.commandLock.RLock()
		defer e.core.commandLock.RUnlock()
	}
}

// repliesAtOnce reports whether the origin of a request need not wait for the log, as it reads no copy of its own.
func (e *Executor) repliesAtOnce(r *Request) bool {
	return !r.Local() && r.service != barrier && !e.core.View().IsCurrent(r.node)
}

// noteGroupBoundary is called under the exclusive gate, between groups. The log of a follower may be ahead of its regions even then.
func (e *Executor) noteGroupBoundary() {
	if e.group.term != nil {
		e.core.log.NoteWhole()
	}
}

// Append adds a change of an ordered region to the log, which sends it at the next Flush. Only the primary
// logs, so other members drop the change.
func (e *Executor) Append(c *cache.Change, head string) {
	e.Changing()
	if e.core.writers.Load() == 0 { // a change that the region makes by itself has no term
		term := e.Enter()
		if term == nil {
			return
		}
		defer e.Leave()
	}
	e.grants.changing(c)
	index := e.core.log.Append(c, head)
	if value := c.Element.Value.Bytes; len(value) >= minValueRefBytes && c.Op == cache.Put {
		e.valueRefs.note(index, value)
	}
}

// checkGroup verifies that the gate is held exclusively, and whether a group of this member is open.
// Checking builds call it, and no message of another member can make it fail.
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
