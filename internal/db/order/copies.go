// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"math"
	"slices"
	"time"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/order/replica"
	"lateral/internal/db/order/view"
)

// A follower is another copy as the primary sees it. Order.mu guards it.
type follower struct {
	member       *member // nil while it has no subscription
	subscription uint64
	feed         *replica.Feed // nil during a refill, and while it needs one
	filled       *replica.Feed // that of a refill, until the follower has all of it
	filling      *replica.Feed // that of a refill under way
	endRefill    context.CancelFunc
	needsRefill  bool // and has not been offered one yet

	acked    uint64
	whole    bool   // it has a whole copy, up to acked
	notified uint64 // how far it knows the others to be

	listed bool   // the view, or a proposal, has it as current
	joined bool   // writes wait for it, so that it can be listed
	joinAt uint64 // the end of the log when they began to

	sample    uint64        // an index that it is to acknowledge in time
	sampledAt time.Time     // zero if none is under way
	transfer  time.Duration // which it is given on top, for the bytes up to sample
	late      bool          // it has not, since the last that it has
	slowSince time.Time     // from when on its heartbeats have been slow; zero if the last was not
}

func (f *follower) awaited() bool { return f.listed || f.joined }

func (o *Order) beginLead() {
	v := o.View()
	if own, _ := o.log.Position(); v.Epoch().First == 1 && own != v.Epochs[0].Start {
		o.log.Reset(v.Epochs[0].Start, false)
	}
	o.log.Continue(v.Epoch())
	o.ledger.begin(logPlace{claim: v.Epoch().First})
	o.marker.mark(o.log, true)
	o.state.Claim, o.state.Refused = v.Epoch().First, ""
	o.followers, o.flushed = map[cache.NodeID]*follower{}, 0
	o.resetSyncs()
	o.leading.Store(true)
}

func (o *Order) endLead() {
	o.endTerm()
	for _, f := range o.followers {
		f.unsubscribe()
	}
	o.followers, o.state.Claim = nil, 0
	o.resetSyncs()
	o.leading.Store(false)
	o.alone.Store(false)
	o.host.Copy.Limit(0, "")
}

func (o *Order) followerOf(process cache.NodeID) *follower {
	if o.followers[process] == nil {
		o.followers[process] = new(follower)
		o.alone.Store(false)
	}
	return o.followers[process]
}

var errTooSmall = errors.New("its maxmemory was set below the size of the data")

// awaitCopies is given the processes that every write must reach.
func (o *Order) awaitCopies(listed []cache.NodeID) {
	for _, process := range listed {
		o.followerOf(process).joined = false
	}
	var limit int64
	var smallest string
	for process, f := range o.followers {
		f.listed = slices.Contains(listed, process)
		switch {
		case f.member == nil && !f.listed:
			delete(o.followers, process)
		case f.member == nil:
		case f.member.state.TooSmall && f.feed != nil:
			o.loseFeed(f, errTooSmall)
		case f.needsRefill && !f.listed && f.member.received.View.Epoch() == o.View().Epoch():
			// No host drops a copy that counts, or one whose position the rules have not seen.
			f.needsRefill = false
			offer := binary.AppendUvarint([]byte{offerMessage}, f.subscription)
			f.member.link.Send(binary.AppendUvarint(offer, uint64(o.host.Copy.Size())), true)
		case f.listed && f.member.state.Limit > 0 && (limit == 0 || f.member.state.Limit < limit):
			limit, smallest = f.member.state.Limit, f.member.received.Name
		}
	}
	o.host.Copy.Limit(limit, smallest)
	o.alone.Store(len(o.followers) == 0 && o.host.Files == nil)
}

// maxDelay leaves a copy in the view through short pauses, as the cluster survives less without it.
func (o *Order) maxDelay() time.Duration { return max(o.host.AckTimeout, o.config.Silence/2) }

// transferTime keeps a current copy in the view through a long write, unless the writes behind it would fail.
func (o *Order) transferTime(f *follower) time.Duration {
	const bytesPerSecond = 16 << 20
	if !f.listed || f.feed == nil {
		return 0
	}
	return min(time.Duration(o.log.BytesAfter(f.acked)/bytesPerSecond)*time.Second, maxVacancy/2)
}

// promptTime is the longest round trip of a heartbeat over a good link. It includes the wait for the next.
func (o *Order) promptTime() time.Duration {
	return o.host.AckTimeout + o.config.Silence/beatsPerSilence
}

// noteRoundTrip is given that of a heartbeat.
func (o *Order) noteRoundTrip(m *member, took time.Duration) {
	switch f := o.followers[m.process]; {
	case f == nil:
	case took <= o.promptTime():
		f.slowSince = time.Time{}
	case f.slowSince.IsZero():
		f.slowSince = time.Now()
	}
}

// reviewCopies returns view.Input.InSync and Late.
func (o *Order) reviewCopies(now time.Time) (inSync, late []cache.NodeID) {
	for process, f := range o.followers {
		if f.sampledAt.IsZero() || f.sampledAt.Before(o.resumed) {
			f.sample, f.sampledAt, f.transfer = o.flushed, now, o.transferTime(f)
		}
		o.judge(f, now)
		if f.late || f.needsRefill {
			late = append(late, process)
		}
		if f.joined && f.acked >= f.joinAt {
			inSync = append(inSync, process)
		}
	}
	return inSync, late
}

// judge ends a sample. A follower that has taken one in time is waited for from then on.
func (o *Order) judge(f *follower, now time.Time) {
	if f.sampledAt.IsZero() {
		return
	}
	waited := now.Sub(f.sampledAt) - f.transfer
	slow := !f.slowSince.IsZero() && (f.late || (waited > o.host.AckTimeout && now.Sub(f.slowSince) > o.maxDelay()))
	overdue := slow || waited > o.maxDelay()
	if overdue {
		f.late, f.joined = true, false
	}
	if !f.whole || f.acked < f.sample {
		return
	}
	f.sampledAt, f.late = time.Time{}, overdue
	if !overdue && !f.awaited() && f.member != nil && !f.member.received.Stopping {
		f.joined, f.joinAt = true, o.log.Index()
	}
}

// A subscribe message asks for the log, as JSON. With ID 0 it ends the subscription.
type subscribe struct {
	ID       uint64        `json:"id"`
	Epoch    view.EpochID  `json:"epoch"`
	Position view.Position `json:"position"`
	Cleared  bool          `json:"cleared,omitempty"` // it is ready for a refill
}

func (o *Order) receiveSubscribe(m *member, text string) error {
	var s subscribe
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return errMessage
	}
	o.endFeed(m)
	v := o.View()
	if s.ID == 0 || !o.leading.Load() || s.Epoch != v.Epoch() || v.HasRemoved(m.received.ID) {
		return nil
	}
	f := o.followerOf(m.process)
	f.member, f.subscription, f.whole, f.notified = m, s.ID, false, 0
	f.acked = min(f.acked, s.Position.Index)
	fits := f.listed || m.state.Limit == 0 || o.host.Copy.Size() <= m.state.Limit // else it refuses the offer
	if fits && !m.state.TooSmall && v.Contains(s.Position) {
		f.feed, _ = o.log.Resume(s.ID, s.Position) // nil if the log is too short
	}
	switch {
	case f.feed != nil:
		m.link.Wake()
	case s.Cleared:
		o.beginRefill(f)
	default:
		f.needsRefill = true
	}
	o.wake()
	return nil
}

func (o *Order) endFeed(m *member) {
	if f := o.followers[m.process]; f != nil && f.member == m {
		f.unsubscribe()
	}
}

func (f *follower) unsubscribe() {
	if f.endRefill != nil {
		f.endRefill()
	}
	f.member, f.subscription, f.feed, f.filled, f.endRefill = nil, 0, nil, nil, nil
	f.filling, f.needsRefill, f.joined = nil, false, false
}

func (o *Order) beginRefill(f *follower) {
	ctx, cancel := context.WithCancel(o.life)
	f.endRefill, f.acked = cancel, 0
	link, id := f.member.link, f.subscription
	o.tasks.Go(func() {
		emit, flush := link.Bulk(ctx)
		refill, err := o.log.Refill(id, &o.gate, emit, func() error {
			o.transferred.Add(1)
			return flush(false)
		})
		if err == nil {
			o.noteFilling(f, id, refill.Feed)
			err = o.host.Copy.Export(refill)
		}
		if err == nil {
			err = refill.Finish()
		}
		o.endRefill(f, id, refill, err)
		flush(true) // it fails only with the subscription
	})
}

func (o *Order) noteFilling(f *follower, id uint64, feed *replica.Feed) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if f.subscription == id {
		f.filling = feed
		o.retainLog()
	}
}

func (o *Order) endRefill(f *follower, id uint64, refill *replica.Refill, err error) {
	o.mu.Lock()
	defer o.mu.Unlock()
	switch {
	case f.subscription != id:
	case err != nil:
		o.loseFeed(f, err)
	default:
		f.filled, f.filling = refill.Feed, nil
	}
}

func (o *Order) loseFeed(f *follower, why error) {
	o.config.Logger.Warn("a host cannot be sent the rest of the log, and is refilled", "host", f.member.received.Name, "because", why)
	f.feed, f.filling = nil, nil
	f.whole, f.joined, f.needsRefill = false, false, true
	o.wake()
}

func (o *Order) receiveAck(m *member, in *valuecodec.Reader, then *callbacks) {
	id, index, whole := in.Uvarint64(), in.Uvarint64(), in.Byte() == 1
	f := o.followers[m.process]
	if in.Bad != "" || f == nil || f.member != m || f.subscription != id {
		return
	}
	if f.filled != nil {
		f.feed, f.filled = f.filled, nil
		m.link.Wake()
	}
	if f.feed == nil {
		return
	}
	f.acked, f.whole = max(f.acked, min(index, o.log.Index())), f.whole || whole
	if f.acked >= f.sample && !f.sampledAt.IsZero() {
		o.judge(f, time.Now())
		if f.whole && (f.late || !f.listed) {
			o.wake()
		}
	}
	o.advanceLocked(then)
}

// SendLog emits what is due for a member. The writer of its link calls it until it emits nothing.
func (o *Order) SendLog(to cache.NodeID, l Link, emit replica.Emit) {
	if !o.leading.Load() {
		return
	}
	o.mu.Lock()
	f := o.followers[to]
	if f == nil || f.feed == nil || f.member.link != l {
		o.mu.Unlock()
		return
	}
	q := o.quorum()
	feed, upTo := f.feed, o.flushed
	committed := min(q.without(f.member), upTo, o.durable().index)
	f.notified = committed
	awaited := o.appendAwaited(make([]cache.NodeID, 0, 8), f)
	o.mu.Unlock()
	feed.Await(upTo, awaited, emit)
	_, err := feed.Next(upTo, committed, emit)
	if err == nil {
		return
	}
	o.mu.Lock()
	defer o.mu.Unlock()
	if f.feed == feed {
		o.loseFeed(f, err)
	}
}

// keptForAbsent is how long the whole log is kept for a host that is absent, which spares it a refill.
const keptForAbsent = 24 * time.Hour

// trimLongLog does not wait for the next review, until which a burst of writes would fill the log's share of memory.
func (o *Order) trimLongLog() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.trimLog()
}

// retainLog lends the log spare memory for the followers that writes do not wait for. The log of a refill
// stands still while a large key is sent.
func (o *Order) retainLog() {
	if o.host.Spare == nil {
		return
	}
	sent := uint64(math.MaxUint64)
	for _, f := range o.followers {
		if feed := cmp.Or(f.feed, f.filled, f.filling); feed != nil {
			sent = min(sent, feed.Sent())
		}
	}
	o.log.Retain(sent, int(min(o.host.Spare(), math.MaxInt/2)))
}

// WriteBacklog follows Run. It writes the end of the log, by which a host that is absent can resume after the
// restart of this one.
func (o *Order) WriteBacklog(to io.Writer) error { return o.log.WriteBacklog(to) }

// HasAbsent reports whether a host of the view may lack a part of the log.
func (o *Order) HasAbsent() bool {
	return o.HasViews() && slices.ContainsFunc(o.View().Hosts, func(h view.Host) bool { return !h.Current && !h.Witness })
}

func (o *Order) trimLog() {
	o.retainLog()
	needed := o.log.Committed()
	for _, f := range o.followers {
		needed = min(needed, f.acked)
	}
	absent := o.HasAbsent()
	now := o.config.Now()
	if !absent || o.allPresent.IsZero() {
		o.allPresent = now
	}
	if !absent || now.Sub(o.allPresent) > keptForAbsent {
		o.log.Trim(needed)
	}
}
