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

// following is this member's subscription to the primary's log. Order.mu guards it.
type following struct {
	subscription *replica.Subscription // nil without one
	id           uint64
	link         Link
	busy         int // goroutines that are changing the copy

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

func (o *Order) reviewSubscription() {
	f, v := &o.following, o.View()
	wanted := o.views.out.Follows && o.primary != nil && o.primary.state.Claim == v.Epoch().First && !o.host.Witness
	if !wanted {
		o.unsubscribe()
	}
	if !wanted || f.subscription != nil || !o.isIdle() || time.Now().Before(f.retryAt) {
		return
	}
	f.id++
	f.epoch, f.awaited = v.Epoch(), nil
	f.link, f.subscription = o.primary.link, o.log.Subscribe(f.id, v.Epoch(), target{o})
	position, _ := o.log.Position()
	o.sendSubscribe(subscribe{ID: f.id, Epoch: v.Epoch(), Position: position, Cleared: f.cleared})
	f.cleared = false
}

func (o *Order) sendSubscribe(s subscribe) {
	text, _ := json.Marshal(&s) // numbers cannot fail
	o.following.link.Send(append([]byte{subscribeMessage}, text...), true)
}

func (o *Order) unsubscribe() {
	f := &o.following
	if f.subscription != nil {
		o.sendSubscribe(subscribe{})
		o.resetSyncs()
	}
	f.subscription, f.link, f.whole = nil, nil, false
	o.calls.logged = nil
	for _, m := range o.members {
		m.tick = Tick{}
	}
}

// ReceiveLog applies a frame of package replica. It waits for the gate.
func (o *Order) ReceiveLog(l Link, frame string) error {
	f := &o.following
	o.mu.Lock()
	s := f.subscription
	if f.link != l {
		o.mu.Unlock()
		return nil
	}
	f.busy++
	o.mu.Unlock()
	began, index := time.Now(), o.log.Index()
	err := s.Receive(frame)
	if o.host.Files != nil && s.Whole() && o.log.Index() != index {
		o.host.Files.WriteOut()
	}

	var then callbacks
	defer then.run()
	o.mu.Lock()
	defer o.mu.Unlock()
	f.busy--
	if time.Since(began) >= o.config.Silence { // no heartbeat was read meanwhile
		o.views.machine.Suspended(o.views.now())
	}
	switch {
	case errors.Is(err, replica.ErrFrame):
		return err
	case err != nil:
		o.views.lease.Store(0)
		o.log.Reset(view.Position{}, true)
		pause := failedRefillPause
		if s.Whole() { // the copy has come to differ, which a refill mends
			pause = 0
		}
		o.refuse(err, pause)
		o.changeCopy(func() error { o.clearCopy(); return nil })
	case s != f.subscription:
		o.wake()
	case s.Whole():
		o.noteApplied(&then)
	default:
		o.transferred.Add(1)
	}
	return nil
}

func (o *Order) noteApplied(then *callbacks) {
	f := &o.following
	first := !f.whole
	f.whole, f.applied, f.appliedIn = true, o.log.Index(), f.epoch.First
	if first {
		o.becomeWhole()
	}
	f.awaited = f.subscription.Awaited()
	o.beginSync()
	o.commitByPeers(then)
	o.acknowledge(first, then)
}

// acknowledge tells the origins and the primary how far this whole copy has come, if that is news.
func (o *Order) acknowledge(first bool, then *callbacks) {
	f := &o.following
	o.ackToOrigins(then)
	if first || o.stored() > f.acked {
		link, ack := f.link, o.ack()
		then.add(func() { link.Send(ack, true) }) // after the replies, for which clients wait
	}
}

func (o *Order) ack() []byte {
	f := &o.following
	f.acked = o.stored()
	ack := binary.AppendUvarint(append(make([]byte, 0, 16), ackMessage), f.id)
	return append(binary.AppendUvarint(ack, f.acked), byte(bit(!f.unfinished)))
}

// becomeWhole follows the first frame of a subscription, or the last of a refill.
func (o *Order) becomeWhole() {
	f := &o.following
	o.marker.mark(o.log, true)
	o.ledger.begin(logPlace{f.appliedIn, f.applied})
	o.state.Refused = ""
	o.wake()
	if !f.unfinished {
		o.views.machine.Fork = nil
	}
	if !f.unfinished || f.endFilled != nil || o.closed {
		return
	}
	ctx, cancel := context.WithCancel(o.life)
	f.endFilled = cancel
	f.gaps++
	o.tasks.Go(func() {
		defer cancel()
		o.host.Copy.Filled(ctx)
		o.mu.Lock()
		defer o.mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		f.unfinished, f.endFilled, o.views.machine.Fork = false, nil, nil
		if f.whole {
			f.link.Send(o.ack(), true)
		}
	})
}

// The pauses before a host that had no room asks for a copy again. An attempt that failed has cost the primary work.
const (
	refusedPause      = 2 * time.Second
	failedRefillPause = 30 * time.Second
)

// LacksRoom reports whether this follower's memory is too small for its copy. The primary does not evict for
// that, so the follower's own clients may add nothing.
func (o *Order) LacksRoom() bool { return o.host.LacksRoom != nil && o.host.LacksRoom() }

func (o *Order) refuse(why error, pause time.Duration) {
	if o.state.Refused == "" {
		o.config.Logger.Error("this host cannot take a copy of the data", "because", why)
	}
	o.state.Refused, o.following.retryAt = why.Error(), time.Now().Add(pause)
}

// receiveOffer prepares a refill. The primary waits for this member no longer, so its replies are final.
func (o *Order) receiveOffer(m *member, in *valuecodec.Reader, then *callbacks) {
	f := &o.following
	id, size := in.Uvarint64(), int64(in.Uvarint64())
	if in.Bad != "" || f.link != m.link || f.id != id {
		return
	}
	o.deliverAll(then)
	o.views.lease.Store(0)
	position, partial := o.log.Position()
	fork := cmp.Or(o.views.machine.Fork, o.View().Loss(position))
	diverged := fork != nil && !partial && !f.unfinished && !o.View().Contains(position)
	o.changeCopy(func() error {
		err := o.host.Copy.Fits(size)
		if err == nil && diverged {
			err = o.host.Copy.SetAside(*fork)
		}
		if err == nil {
			o.clearCopy()
		}
		return err
	})
}

// changeCopy ends the subscription, and has a goroutine clear the copy before the next.
func (o *Order) changeCopy(clear func() error) {
	f := &o.following
	o.unsubscribe()
	if f.endFilled != nil {
		f.endFilled()
	}
	f.endFilled = nil
	f.busy++
	f.gaps++
	o.doubts.Add(1)
	o.wake() // commits now wait for a settlement
	o.tasks.Go(func() {
		err := clear()
		o.mu.Lock()
		defer o.mu.Unlock()
		f.busy--
		if err != nil {
			o.refuse(err, refusedPause)
		} else {
			f.cleared, f.unfinished = time.Now().After(f.retryAt), true
		}
		o.wake()
	})
}

func (o *Order) clearCopy() {
	o.gate.Lock()
	defer o.gate.Unlock()
	o.log.Reset(view.Position{}, true)
	o.ledger.reset()
	o.ticks.reached.Store(0)
	o.host.Copy.Clear()
}

// target is the replica.Target of the subscription.
type target struct{ *Order }

func (t target) Restore(kind byte, c *cache.Change) error { return t.host.Copy.Restore(kind, c) }

func (t target) Apply(changes []replica.Change, endMark string) error {
	apply := func() error {
		err := t.host.Copy.Apply(changes)
		t.marker.mark(t.log, err == nil)
		if err == nil {
			t.log.NoteWhole()
		}
		return err
	}
	if endMark != "" {
		return t.Order.Apply(endMark, apply)
	}
	t.gate.RLock() // a transaction that only reads runs here, and must see no change
	defer t.gate.RUnlock()
	return apply()
}
