// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// Following is this member's subscription to the primary's log. It applies the log, and acknowledges it.
type Following struct {
	core       *core
	memberList *MemberList
	probes     *probes
	ticks      *Ticks
	reads      *Reads
	views      *Views
	notes      *Notes
	syncs      *Syncs
	calls      *Calls
	lead       *Lead
	executor   *Executor

	subscription  *replica.Subscription // nil without one
	id            uint64
	busy          int            // goroutines that are changing the copy
	unwritten     *applyProgress // what is in memory, and may not be in the files; nil if they have all
	frames, noted uint64         // the numbers of the last progress, and of the last that the files have
	awaitsFiles   bool           // the goroutine of awaitFiles runs
	due           *applyProgress // for the next write of that goroutine

	acked uint64 // the last that the primary was sent

	epoch view.EpochID // of the subscription

	cleared      bool               // the copy is empty, for a refill
	cancelFilled context.CancelFunc // nil unless it is under way
	retryAt      time.Time          // after a refusal

	// See refuseWrite.
	refusedAt     view.Position // the end of the log when a write was last refused
	wantsFullSync bool          // the next subscription does not ask to resume
}

// followState is how far this member has followed the log of a primary. Calls, syncs and ticks wait for it to advance.
type followState struct {
	link            Link // of the subscription
	complete        bool // the copy is the primary's log up to applied
	applied         uint64
	appliedEpoch    uint64         // the claim of the epoch whose log that is
	awaited         []cache.NodeID // see replica.Subscription.Awaited
	origins         []cache.NodeID // of the requests that have been applied since the last acknowledgement
	fullSyncPending bool           // Copy.Filled is due or under way, so the copy does not count yet
	gaps            uint64         // changes whenever marks may have been skipped
}

// applyProgress is how far a subscription has come.
type applyProgress struct {
	number  uint64 // 0 if it needs no write
	index   uint64
	awaited []cache.NodeID
}

func (f *Following) reconcile() {
	v := f.core.View()
	wanted := f.views.out.Follows && f.memberList.primary != nil && f.memberList.primary.state.EpochNumber == v.Epoch().First && !f.core.host.Witness
	if !wanted {
		f.unsubscribe()
	}
	if !wanted || f.subscription != nil || !f.isIdle() || time.Now().Before(f.retryAt) {
		return
	}
	if !f.memberList.primary.state.Tier.admits(f.core.state.Tier) {
		return
	}
	f.id++
	f.epoch, f.core.followed.awaited = v.Epoch(), nil
	f.core.followed.link, f.subscription = f.memberList.primary.link, f.core.log.Subscribe(f.id, v.Epoch(), subscriptionTarget{f})
	position, _ := f.core.log.Position()
	if f.wantsFullSync {
		position, f.wantsFullSync = view.Position{}, false
	}
	f.sendSubscribe(subscribeRequest{ID: f.id, Epoch: v.Epoch(), Position: position, Cleared: f.cleared, compatSubscribe: ownCompatSubscribe})
	f.cleared = false
}

func (f *Following) sendSubscribe(s subscribeRequest) {
	text, _ := json.Marshal(&s) // numbers cannot fail
	f.core.followed.link.Send(append([]byte{subscribeMessage}, text...), true)
}

func (f *Following) unsubscribe() {
	if f.subscription != nil {
		f.sendSubscribe(subscribeRequest{})
		f.syncs.reset()
	}
	f.awaitFiles() // the next subscription acknowledges what this one has applied
	f.noted = f.frames
	f.subscription, f.core.followed.link, f.core.followed.complete, f.unwritten = nil, nil, false, nil
	f.calls.logged = nil
	for _, m := range f.memberList.members {
		m.tick = Tick{}
	}
}

// ReceiveLog applies a frame of package replica, and does not keep it. It waits for the gate. Order.WorkInLoop
// must follow.
func (f *Following) ReceiveLog(l Link, frame string) error {
	f.core.mu.Lock()
	s := f.subscription
	if f.core.followed.link != l {
		f.core.mu.Unlock()
		return nil
	}
	f.busy++
	f.core.mu.Unlock()
	began, index := time.Now(), f.core.log.Index()
	err := f.receiveWithinMemory(s, frame)

	var then callbacks
	f.core.mu.Lock()
	defer f.core.unlock(&then)
	f.busy--
	if time.Since(began) >= f.core.config.Silence { // no heartbeat was read meanwhile
		f.views.machine.Suspended(f.views.now())
	}
	// An earlier subscription may have ended between applying a frame and writing it, so the first progress needs a write too.
	inFiles := f.core.host.Files == nil || (f.core.followed.complete && f.core.log.Index() == index)
	switch {
	case errors.Is(err, replica.ErrFrame):
		return err
	case err == replica.ErrValueRef:
		f.unsubscribe()
		f.core.wake()
	case err != nil && f.keepsDataAfter(err):
		f.refuseWrite(err)
	case err != nil:
		f.reads.lease.Store(0)
		f.core.log.Reset(view.Position{}, true)
		pause := failedFullSyncPause
		if s.Whole() { // the copy has come to differ, which a refill mends
			pause = 0
		}
		f.refuse(err, pause)
		f.discardData(func() error { f.clearData(); return nil })
	case s != f.subscription:
		f.core.wake()
	case s.Whole() && f.unwritten == nil && inFiles:
		f.noteApplied(applyProgress{index: f.core.log.Index(), awaited: s.Awaited()}, &then)
	case s.Whole():
		f.frames++
		f.unwritten = &applyProgress{f.frames, f.core.log.Index(), s.Awaited()}
	default:
		f.core.transferred.Add(1)
	}
	return nil
}

// lastUnwritten returns what has been applied and waits for a write to the files, or nil.
func (f *Following) lastUnwritten() *applyProgress {
	f.core.mu.Lock()
	defer f.core.mu.Unlock()
	return f.unwritten
}

// awaitFiles leaves the wait for a long write or a stalled disk to a goroutine, because the link has to read heartbeats
// meanwhile.
func (f *Following) awaitFiles() {
	if f.unwritten == nil || f.core.closed {
		return
	}
	f.due = f.unwritten
	if f.awaitsFiles {
		return
	}
	f.awaitsFiles = true
	f.core.tasks.Go(func() {
		for p := f.nextDue(); p != nil; p = f.nextDue() {
			f.core.host.Files.WriteOut()
			f.noteWritten(p)
		}
	})
}

// nextDue returns nil when the goroutine of awaitFiles is to end.
func (f *Following) nextDue() *applyProgress {
	f.core.mu.Lock()
	defer f.core.mu.Unlock()
	p := f.due
	f.due, f.awaitsFiles = nil, p != nil
	if p == nil && f.subscription == nil {
		f.core.wake()
	}
	return p
}

// noteWritten ignores a progress that another goroutine has passed, or that belongs to an ended subscription.
func (f *Following) noteWritten(p *applyProgress) {
	var then callbacks
	f.core.mu.Lock()
	defer f.core.unlock(&then)
	if p.number <= f.noted {
		return
	}
	f.noted = p.number
	if f.unwritten == p {
		f.unwritten = nil
	}
	f.noteApplied(*p, &then)
}

func (f *Following) noteApplied(p applyProgress, then *callbacks) {
	first := !f.core.followed.complete
	f.core.followed.complete, f.core.followed.applied, f.core.followed.appliedEpoch = true, p.index, f.epoch.First
	if first {
		f.onDataComplete()
	}
	f.core.followed.awaited = p.awaited
	f.syncs.begin()
	f.commitByPeers(then)
	f.probes.clearIfAnswered(f.memberList.primary)
	f.acknowledge(first, then)
}

// acknowledge tells the origins and the primary how far this whole copy has come, if that is news.
func (f *Following) acknowledge(first bool, then *callbacks) {
	f.ackToOrigins(then)
	if first || f.syncs.ackableIndex() > f.acked {
		link, ack := f.core.followed.link, f.ack()
		then.add(func() { link.Send(ack, true) }) // after the replies, for which clients wait
	}
}

func (f *Following) ack() []byte {
	f.acked = f.syncs.ackableIndex()
	ack := binary.AppendUvarint(append(make([]byte, 0, 16), ackMessage), f.id)
	return append(binary.AppendUvarint(ack, f.acked), byte(bit(!f.core.followed.fullSyncPending)))
}

// onDataComplete follows the first frame of a subscription, or the last of a refill.
func (f *Following) onDataComplete() {
	f.core.marker.mark(f.core.log, true)
	f.core.ledger.begin(logPlace{f.core.followed.appliedEpoch, f.core.followed.applied})
	f.core.state.Refused = ""
	f.core.wake()
	if !f.core.followed.fullSyncPending {
		f.views.machine.SplitBrain = nil
	}
	if !f.core.followed.fullSyncPending || f.cancelFilled != nil || f.core.closed {
		return
	}
	ctx, cancel := context.WithCancel(f.core.runCtx)
	f.cancelFilled = cancel
	f.core.followed.gaps++
	f.core.tasks.Go(func() {
		defer cancel()
		f.core.host.Copy.Filled(ctx)
		f.core.mu.Lock()
		defer f.core.mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		f.core.followed.fullSyncPending, f.cancelFilled, f.views.machine.SplitBrain = false, nil, nil
		if f.core.followed.complete {
			f.core.followed.link.Send(f.ack(), true)
		}
	})
}

// The pauses before a host that had no room asks for a copy again. An attempt that failed has cost the primary work.
const (
	refusedPause        = 2 * time.Second
	failedFullSyncPause = 30 * time.Second
)

func (f *Following) refuse(why error, pause time.Duration) {
	if f.core.state.Refused == "" {
		f.core.config.Logger.Error("this host cannot take a copy of the data", "because", why)
	}
	f.core.state.Refused, f.retryAt = why.Error(), time.Now().Add(pause)
}

// receiveOffer prepares a refill. The primary waits for this member no longer, so its replies are final.
func (f *Following) receiveOffer(m *member, in *valuecodec.Reader, then *callbacks) {
	id, size := in.Uvarint64(), int64(in.Uvarint64())
	var committed uint64
	if in.Rest != "" {
		committed = in.Uvarint64()
	}
	if in.Bad != "" || f.core.followed.link != m.link || f.id != id {
		return
	}
	f.calls.deliverAll(then)
	f.reads.lease.Store(0)
	position, partial := f.core.log.Position()
	if position.Epoch == f.epoch && f.core.View().Contains(position) { // reads that still wait would be refused with the copy gone
		f.core.log.Commit(min(committed, position.Index))
		f.reads.advance(then)
	}
	splitBrain := cmp.Or(f.views.machine.SplitBrain, f.core.View().Loss(position))
	diverged := splitBrain != nil && !partial && !f.core.followed.fullSyncPending && !f.core.View().Contains(position)
	f.discardData(func() error {
		err := f.core.host.Copy.Fits(size)
		if err == nil && diverged {
			err = f.core.host.Copy.SetAside(*splitBrain)
		}
		if err == nil {
			f.clearData()
		}
		return err
	})
}

// discardData ends the subscription, and has a goroutine clear the copy before the next.
func (f *Following) discardData(clear func() error) {
	f.unsubscribe()
	if f.cancelFilled != nil {
		f.cancelFilled()
	}
	f.cancelFilled = nil
	f.busy++
	f.core.followed.gaps++
	f.core.dataDiscards.Add(1)
	f.core.wake() // commits now wait for a settlement
	f.core.tasks.Go(func() {
		err := clear()
		f.core.mu.Lock()
		defer f.core.mu.Unlock()
		f.busy--
		if err != nil {
			f.refuse(err, refusedPause)
		} else {
			f.cleared, f.core.followed.fullSyncPending = time.Now().After(f.retryAt), true
		}
		f.core.wake()
	})
}

func (f *Following) clearData() {
	f.core.commandLock.Lock()
	defer f.core.commandLock.Unlock()
	f.core.log.Reset(view.Position{}, true)
	f.core.ledger.reset()
	f.ticks.reached.Store(0)
	f.core.host.Copy.Clear()
}

// subscriptionTarget is the replica.Target of the subscription.
type subscriptionTarget struct{ *Following }

func (t subscriptionTarget) Prepare(size int) { t.core.host.Copy.Prepare(size) }

func (t subscriptionTarget) Admit(size int) error { return t.core.host.Copy.Admit(size) }

func (t subscriptionTarget) EffectCost(c cache.Change) int { return t.core.host.Copy.EffectCost(c) }

func (t subscriptionTarget) BeginFullSync() { t.core.host.Copy.BeginFullSync() }

func (t subscriptionTarget) Restore(kind byte, c *cache.Change) error {
	return t.core.host.Copy.Restore(kind, c)
}

func (t subscriptionTarget) Apply(changes []replica.Change, more func() []replica.Change, endMark string) error {
	apply := func() (err error) {
		for next := changes; next != nil; next = more() {
			err = t.core.host.Copy.Apply(next)
			if err != nil {
				break
			}
		}
		t.core.marker.mark(t.core.log, err == nil)
		if err == nil {
			t.core.log.NoteWhole()
		}
		return err
	}
	if endMark != "" {
		return t.executor.Apply(endMark, apply)
	}
	t.core.commandLock.RLock() // a transaction that only reads runs here, and must see no change
	defer t.core.commandLock.RUnlock()
	return apply()
}

// isIdle reports whether nothing is changing the copy.
func (f *Following) isIdle() bool {
	return !f.core.Acts() && f.core.writers.Load() == 0 && f.busy == 0 && !f.awaitsFiles
}
