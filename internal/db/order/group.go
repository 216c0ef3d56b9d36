// SPDX-License-Identifier: Apache-2.0

package order

import (
	"encoding/binary"
	"strings"
	"sync"
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/gate"
	"lateral/internal/db/order/replica"
)

// A group is what is written under one exclusive hold of the gate. Marks enclose it in the log, and
// other members apply it as a whole or not at all.
type group struct {
	open    atomic.Bool
	partial atomic.Bool // the regions have a part of a group; see AwaitWhole

	mu     sync.Mutex // guards marked, and the changes of open; an eviction may write beside the gate's holder
	marked bool

	// These belong to the holder of the gate.
	term    *Term // nil if this member did not act when the group began
	answers []answer
	bytes   int // of their replies
}

type answer struct {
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
	maxRecorded        = 1 << 20
	maxRecordedOfWrite = 8 << 20
	maxLongMark        = 32 << 20 // beyond it a mark takes only replies up to maxRecorded
)

// Gate returns the lock under which ordered regions are read and written: shared for one change, and
// exclusively, between Begin and End, for several that belong together.
func (o *Order) Gate() *gate.Gate { return &o.gate }

// Begin begins a group. The caller has locked the gate exclusively.
func (o *Order) Begin() {
	o.group.term = o.Enter()
	o.Resume()
}

// Resume begins the group that follows Suspend.
func (o *Order) Resume() {
	if invariant.Enabled {
		o.checkGroup(false)
	}
	o.noteWhole()
	o.group.open.Store(true)
	o.atomic(true)
}

func (o *Order) atomic(open bool) {
	if o.config.Atomic != nil {
		o.config.Atomic(open)
	}
}

// Term returns that in which the current group began, or nil. It lasts for the group as for a writer.
func (o *Order) Term() *Term { return o.group.term }

// Changing is called before a change of an ordered region is appended to the log.
func (o *Order) Changing() {
	g := &o.group
	if !g.open.Load() {
		return
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.open.Load() || g.marked {
		return
	}
	g.partial.Store(true)
	needed := o.writers.Load() > 0 // a writer may outlast its term, and the group then has none
	g.marked = needed
	if g.marked {
		o.mark(beginMark)
	}
}

// End ends a group, and sends it. The caller unlocks the gate next.
func (o *Order) End() {
	o.Suspend()
	o.leaveGroup()
}

func (o *Order) leaveGroup() {
	if o.group.term != nil {
		o.group.term = nil
		o.Leave()
	}
}

// Suspend sends the group so far, and keeps its term. Earlier requests then need not wait for a long script.
func (o *Order) Suspend() {
	due := o.closeGroup()
	if due {
		o.flushLog()
	}
}

// closeGroup reports whether something waits for the next flush.
func (o *Order) closeGroup() (due bool) {
	if invariant.Enabled {
		o.checkGroup(true)
	}
	g := &o.group
	g.mu.Lock()
	marked := g.marked
	if marked {
		o.mark(o.recordAnswers())
	}
	g.marked = false
	g.open.Store(false)
	g.partial.Store(false)
	g.mu.Unlock()
	o.noteWhole()
	if marked {
		o.marker.mark(o.log, true)
	}
	o.atomic(false)

	answered := len(g.answers) > 0
	if answered {
		o.commitAnswers()
	}
	return answered
}

// recordAnswers enters the outcomes of the group in the ledger, and returns its end mark.
func (o *Order) recordAnswers() string {
	g := &o.group
	mark := make([]byte, 1, 1+24*len(g.answers)+min(g.bytes, maxRecorded))
	mark[0] = endMark
	for _, a := range g.answers {
		included := a.request.recordsReply() && a.fitsAfter(len(mark))
		if !included && !a.hasEffect {
			continue
		}
		reply := ""
		if included {
			reply = stringOf(a.reply)
		}
		mark = binary.BigEndian.AppendUint64(mark, uint64(a.request.node))
		mark = binary.AppendUvarint(mark, a.request.id)
		mark = valuecodec.AppendText(append(mark, byte(bit(included))), reply)
		if !a.request.Local() {
			o.ledger.note(a.request.node, outcome{a.request.id, fateOfMarked(included), reply})
		}
	}
	return string(mark)
}

// fitsAfter reports whether an end mark that has so many bytes takes the reply.
func (a *answer) fitsAfter(bytes int) bool {
	if len(a.reply) <= maxRecorded {
		return true
	}
	return a.hasEffect && len(a.reply) <= maxRecordedOfWrite && bytes+len(a.reply) <= maxLongMark
}

func (o *Order) commitAnswers() {
	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	g, position := &o.group, o.logEnd()
	for _, a := range g.answers {
		origin, awaits := a.request.from, position
		if o.repliesAtOnce(a.request) {
			origin, awaits = nil, 0
		}
		done := func(err error) { a.request.committed(err, awaits, a.reply) }
		patient := a.request.Local() && a.request.service.isPatient() // another origin inquires by itself
		o.addCommit(commit{position: position, origin: origin, term: g.term, patient: patient, done: done}, &then)
	}
	clear(g.answers)
	g.answers, g.bytes = g.answers[:0], 0
	o.advanceLocked(&then)
}

// Apply calls f, which applies a group of another member, while no client reads. mark is its end mark.
func (o *Order) Apply(mark string, f func() error) error {
	o.gate.Lock()
	if invariant.Enabled {
		o.checkGroup(false)
	}
	o.group.partial.Store(true)
	o.atomic(true)
	err := f()
	o.atomic(false)
	o.group.partial.Store(false)
	o.gate.Unlock()
	if err == nil && len(mark) > 1 {
		o.recordOutcomes(mark[1:])
	}
	return err
}

// recordOutcomes notes which requests of this member have had an effect, and keeps the outcomes of others.
func (o *Order) recordOutcomes(outcomes string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	for r := (valuecodec.Reader{Rest: outcomes}); r.Rest != "" && r.Bad == ""; {
		node := cache.NodeID(r.Uint64())
		id := r.Uvarint64()
		included := r.Byte() == 1
		reply := r.Text()
		o.noteOrigin(node)
		if r.Bad != "" {
			return
		}
		if node != o.config.Node {
			o.ledger.note(node, outcome{id, fateOfMarked(included), strings.Clone(reply)}) // the frame may be large
			continue
		}
		c := o.calls.sent[id]
		if c == nil {
			continue
		}
		c.notBefore = o.log.Index() - 1
		c.ran = true
		if included && !c.hasReply {
			c.reply, c.hasReply = reply, true
			o.noteLogged(c)
		}
	}
}

// AwaitWhole returns when the regions have no part of a group. A read of one key that begins with it
// needs no gate: if it sees a change of the next group, the next read waits for the rest.
func (o *Order) AwaitWhole() {
	if o.group.partial.Load() {
		o.gate.RLock()
		defer o.gate.RUnlock()
	}
}

// repliesAtOnce reports whether the origin of a request need not wait for the log, as it reads no copy of its own.
func (o *Order) repliesAtOnce(r *Request) bool {
	return !r.Local() && r.service != barrier && !o.View().IsCurrent(r.node)
}
