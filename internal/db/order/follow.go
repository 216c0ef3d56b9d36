// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/order/replica"
	"lateral/internal/db/order/view"
)

// following is this member's subscription to the primary's log. It applies the log, and acknowledges it.
type following struct {
	*core
	roster   *roster
	views    *views
	lead     *lead
	calls    *calls
	executor *executor
	reads    *reads
	syncs    *syncs
	ticks    *ticks
	notes    *notes

	subscription *replica.Subscription // nil without one
	id           uint64
	link         Link
	busy         int       // goroutines that are changing the copy
	unwritten    *progress // what is in memory, while a goroutine waits for the files; see awaitFiles

	whole     bool // the copy is the primary's log up to applied
	applied   uint64
	acked     uint64 // the last that the primary was sent
	appliedIn uint64 // the claim of the epoch whose log that is

	epoch   view.EpochID   // of the subscription
	awaited []cache.NodeID // see replica.Subscription.Awaited
	origins []cache.NodeID // of the requests that have been applied since the last acknowledgement

	cleared    bool               // the copy is empty, for a refill
	unfinished bool               // Copy.Filled is due or under way, so the copy does not count yet
	endFilled  context.CancelFunc // nil unless it is under way
	gaps       uint64             // changes whenever marks may have been skipped
	retryAt    time.Time          // after a refusal
}

// progress is how far a subscription has come.
type progress struct {
	index   uint64
	awaited []cache.NodeID
}

func (f *following) review() {
	v := f.View()
	wanted := f.views.out.Follows && f.roster.primary != nil && f.roster.primary.state.Claim == v.Epoch().First && !f.host.Witness
	if !wanted {
		f.unsubscribe()
	}
	if !wanted || f.subscription != nil || !f.isIdle() || time.Now().Before(f.retryAt) {
		return
	}
	if !f.roster.primary.state.Tier.admits(f.state.Tier) {
		return
	}
	f.id++
	f.epoch, f.awaited = v.Epoch(), nil
	f.link, f.subscription = f.roster.primary.link, f.log.Subscribe(f.id, v.Epoch(), target{f})
	position, _ := f.log.Position()
	f.sendSubscribe(subscribe{ID: f.id, Epoch: v.Epoch(), Position: position, Cleared: f.cleared, compatSubscribe: ownCompatSubscribe})
	f.cleared = false
}

func (f *following) sendSubscribe(s subscribe) {
	text, _ := json.Marshal(&s) // numbers cannot fail
	f.link.Send(append([]byte{subscribeMessage}, text...), true)
}

func (f *following) unsubscribe() {
	if f.subscription != nil {
		f.sendSubscribe(subscribe{})
		f.syncs.reset()
	}
	f.subscription, f.link, f.whole, f.unwritten = nil, nil, false, nil
	f.calls.logged = nil
	for _, m := range f.roster.members {
		m.tick = Tick{}
	}
}

// ReceiveLog applies a frame of package replica, and does not keep it. It waits for the gate.
func (f *following) ReceiveLog(l Link, frame string) error {
	f.mu.Lock()
	s := f.subscription
	if f.link != l {
		f.mu.Unlock()
		return nil
	}
	f.busy++
	written := f.unwritten == nil
	f.mu.Unlock()
	began, index := time.Now(), f.log.Index()
	err := s.Receive(frame)
	if written && f.host.Files != nil && s.Whole() && f.log.Index() != index {
		written = f.host.Files.WriteOutShort()
	}

	var then callbacks
	f.mu.Lock()
	defer f.unlock(&then)
	f.busy--
	if time.Since(began) >= f.config.Silence { // no heartbeat was read meanwhile
		f.views.machine.Suspended(f.views.now())
	}
	switch {
	case errors.Is(err, replica.ErrFrame):
		return err
	case err == replica.ErrEcho:
		f.unsubscribe()
		f.wake()
	case err != nil:
		f.reads.lease.Store(0)
		f.log.Reset(view.Position{}, true)
		pause := failedRefillPause
		if s.Whole() { // the copy has come to differ, which a refill mends
			pause = 0
		}
		f.refuse(err, pause)
		f.changeCopy(func() error { f.clearCopy(); return nil })
	case s != f.subscription:
		f.wake()
	case s.Whole() && written:
		f.noteApplied(progress{f.log.Index(), s.Awaited()}, &then)
	case s.Whole():
		f.awaitFiles(&progress{f.log.Index(), s.Awaited()})
	default:
		f.transferred.Add(1)
	}
	return nil
}

// awaitFiles leaves the wait for a long write to a goroutine, because the link has to read heartbeats meanwhile. The
// frames that follow join that wait.
func (f *following) awaitFiles(p *progress) {
	waits := f.unwritten != nil
	f.unwritten = p
	if waits || f.closed {
		return
	}
	s := f.subscription
	f.busy++
	f.tasks.Go(func() {
		for next := p; next != nil; {
			f.host.Files.WriteOut()
			next = f.noteWritten(s, next)
		}
	})
}

// noteWritten returns what has been applied since, or nil if the wait is over.
func (f *following) noteWritten(s *replica.Subscription, p *progress) (next *progress) {
	var then callbacks
	f.mu.Lock()
	defer f.unlock(&then)
	if s == f.subscription {
		f.noteApplied(*p, &then)
		if f.unwritten != p {
			return f.unwritten
		}
		f.unwritten = nil
	}
	f.busy--
	f.wake()
	return nil
}

func (f *following) noteApplied(p progress, then *callbacks) {
	first := !f.whole
	f.whole, f.applied, f.appliedIn = true, p.index, f.epoch.First
	if first {
		f.becomeWhole()
	}
	f.awaited = p.awaited
	f.syncs.begin()
	f.commitByPeers(then)
	f.acknowledge(first, then)
}

// acknowledge tells the origins and the primary how far this whole copy has come, if that is news.
func (f *following) acknowledge(first bool, then *callbacks) {
	f.ackToOrigins(then)
	if first || f.syncs.stored() > f.acked {
		link, ack := f.link, f.ack()
		then.add(func() { link.Send(ack, true) }) // after the replies, for which clients wait
	}
}

func (f *following) ack() []byte {
	f.acked = f.syncs.stored()
	ack := binary.AppendUvarint(append(make([]byte, 0, 16), ackMessage), f.id)
	return append(binary.AppendUvarint(ack, f.acked), byte(bit(!f.unfinished)))
}

// becomeWhole follows the first frame of a subscription, or the last of a refill.
func (f *following) becomeWhole() {
	f.marker.mark(f.log, true)
	f.ledger.begin(logPlace{f.appliedIn, f.applied})
	f.state.Refused = ""
	f.wake()
	if !f.unfinished {
		f.views.machine.Fork = nil
	}
	if !f.unfinished || f.endFilled != nil || f.closed {
		return
	}
	ctx, cancel := context.WithCancel(f.life)
	f.endFilled = cancel
	f.gaps++
	f.tasks.Go(func() {
		defer cancel()
		f.host.Copy.Filled(ctx)
		f.mu.Lock()
		defer f.mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		f.unfinished, f.endFilled, f.views.machine.Fork = false, nil, nil
		if f.whole {
			f.link.Send(f.ack(), true)
		}
	})
}

// The pauses before a host that had no room asks for a copy again. An attempt that failed has cost the primary work.
const (
	refusedPause      = 2 * time.Second
	failedRefillPause = 30 * time.Second
)

func (f *following) refuse(why error, pause time.Duration) {
	if f.state.Refused == "" {
		f.config.Logger.Error("this host cannot take a copy of the data", "because", why)
	}
	f.state.Refused, f.retryAt = why.Error(), time.Now().Add(pause)
}

// receiveOffer prepares a refill. The primary waits for this member no longer, so its replies are final.
func (f *following) receiveOffer(m *member, in *valuecodec.Reader, then *callbacks) {
	id, size := in.Uvarint64(), int64(in.Uvarint64())
	var committed uint64
	if in.Rest != "" {
		committed = in.Uvarint64()
	}
	if in.Bad != "" || f.link != m.link || f.id != id {
		return
	}
	f.calls.deliverAll(then)
	f.reads.lease.Store(0)
	position, partial := f.log.Position()
	if position.Epoch == f.epoch && f.View().Contains(position) { // reads that still wait would be refused with the copy gone
		f.log.Commit(min(committed, position.Index))
		f.reads.advance(then)
	}
	fork := cmp.Or(f.views.machine.Fork, f.View().Loss(position))
	diverged := fork != nil && !partial && !f.unfinished && !f.View().Contains(position)
	f.changeCopy(func() error {
		err := f.host.Copy.Fits(size)
		if err == nil && diverged {
			err = f.host.Copy.SetAside(*fork)
		}
		if err == nil {
			f.clearCopy()
		}
		return err
	})
}

// changeCopy ends the subscription, and has a goroutine clear the copy before the next.
func (f *following) changeCopy(clear func() error) {
	f.unsubscribe()
	if f.endFilled != nil {
		f.endFilled()
	}
	f.endFilled = nil
	f.busy++
	f.gaps++
	f.doubts.Add(1)
	f.wake() // commits now wait for a settlement
	f.tasks.Go(func() {
		err := clear()
		f.mu.Lock()
		defer f.mu.Unlock()
		f.busy--
		if err != nil {
			f.refuse(err, refusedPause)
		} else {
			f.cleared, f.unfinished = time.Now().After(f.retryAt), true
		}
		f.wake()
	})
}

func (f *following) clearCopy() {
	f.gate.Lock()
	defer f.gate.Unlock()
	f.log.Reset(view.Position{}, true)
	f.ledger.reset()
	f.ticks.reached.Store(0)
	f.host.Copy.Clear()
}

// target is the replica.Target of the subscription.
type target struct{ *following }

func (t target) Prepare(size int) { t.host.Copy.Prepare(size) }

func (t target) BeginRefill() { t.host.Copy.BeginRefill() }

func (t target) Restore(kind byte, c *cache.Change) error { return t.host.Copy.Restore(kind, c) }

func (t target) Apply(changes []replica.Change, more func() []replica.Change, endMark string) error {
	apply := func() (err error) {
		for next := changes; next != nil; next = more() {
			err = t.host.Copy.Apply(next)
			if err != nil {
				break
			}
		}
		t.marker.mark(t.log, err == nil)
		if err == nil {
			t.log.NoteWhole()
		}
		return err
	}
	if endMark != "" {
		return t.executor.Apply(endMark, apply)
	}
	t.gate.RLock() // a transaction that only reads runs here, and must see no change
	defer t.gate.RUnlock()
	return apply()
}

// isIdle reports whether nothing is changing the copy.
func (f *following) isIdle() bool { return !f.Acts() && f.executor.writers.Load() == 0 && f.busy == 0 }
