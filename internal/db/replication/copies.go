// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"cmp"
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"sync/atomic"
	"time"

	"lateral/cache"
	"lateral/internal/base/role"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// Lead is the primary's side of the log. It feeds the followers, decides for which of them writes wait, and commits.
type Lead struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	probes     *probes
	reads      *Reads
	grants     *Grants
	syncs      *Syncs

	replicas        map[cache.NodeID]*replicaState // by process; nil unless this member leads
	activeFullSyncs atomic.Int32                   // that are being sent
	allInSyncAt     time.Time                      // when no host was absent last
	lastCopyDelay   time.Duration                  // see SetLastCopyDelay

	commits    []pendingCommit            // by position; they may outlast the lead
	lastCommit atomic.Uint64              // the number of the last commit
	drained    bool                       // the end of the last term's writes has caused a review
	settling   bool                       // a barrier for a settlement is under way
	settlement atomic.Pointer[settlement] // the latest, or nil
}

// A replicaState is another copy as the primary sees it. core.mu guards it.
type replicaState struct {
	member           *member // nil while it has no subscription
	subscription     uint64
	feed             *replica.Feed // nil during a refill, and while it needs one
	finishedSyncFeed *replica.Feed // that of a refill, until the follower has all of it
	fullSyncFeed     *replica.Feed // that of a refill under way
	endFullSync      context.CancelFunc
	needsFullSync    bool // it needs one, and has not been offered one yet

	acked     uint64
	complete  bool   // it has a whole copy, up to acked
	notified  uint64 // how far it knows the others to be
	announced uint64 // the end of the log when its link was last flushed
	expected  uint64 // the end of the log when probes last began to wait for it

	listed bool   // the view, or a proposal, has it as current
	joined bool   // writes wait for it, so that it can be listed
	joinAt uint64 // the end of the log when they began to

	sample    uint64        // an index that it is to acknowledge in time
	sampledAt time.Time     // zero if none is under way
	transfer  time.Duration // the extra time that it gets for the bytes up to sample
	late      bool          // it has missed a sample, and has acknowledged none in time since
}

func (f *replicaState) awaited() bool { return f.listed || f.joined }

func (l *Lead) begin() {
	v := l.core.View()
	if own, _ := l.core.log.Position(); v.Epoch().First == 1 && own != v.Epochs[0].Start {
		l.core.log.Reset(v.Epochs[0].Start, false)
	}
	l.core.log.Continue(v.Epoch())
	l.core.ledger.begin(logPlace{epochNumber: v.Epoch().First})
	l.core.marker.mark(l.core.log, true)
	l.core.state.EpochNumber, l.core.state.Refused = v.Epoch().First, ""
	l.replicas, l.syncs.flushed = map[cache.NodeID]*replicaState{}, 0
	l.syncs.reset()
	l.grants.begin()
	l.core.leading.Store(true)
}

func (l *Lead) end() {
	l.endTerm()
	for _, f := range l.replicas {
		f.unsubscribe()
	}
	l.replicas, l.core.state.EpochNumber = nil, 0
	l.memberList.forgetPaces()
	l.syncs.reset()
	l.core.leading.Store(false)
	l.grants.directory.End()
	l.reads.alone.Store(false)
	l.core.host.Copy.Limit(0, "")
}

func (l *Lead) replicaOf(process cache.NodeID) *replicaState {
	if l.replicas[process] == nil {
		l.replicas[process] = new(replicaState)
		l.reads.alone.Store(false)
	}
	return l.replicas[process]
}

var errTooSmall = errors.New("its maxmemory was set below the size of the data")

// setAwaitedReplicas is given the processes that every write must reach.
func (l *Lead) setAwaitedReplicas(listed []cache.NodeID) {
	for _, process := range listed {
		l.replicaOf(process).joined = false
	}
	var limit int64
	var smallest string
	for process, f := range l.replicas {
		f.listed = slices.Contains(listed, process)
		switch {
		case f.member == nil && !f.listed:
			delete(l.replicas, process)
		case f.member == nil:
		case f.member.state.TooSmall && f.feed != nil:
			l.requireFullSync(f, errTooSmall)
		case f.needsFullSync && !f.listed && f.member.received.View.Epoch() == l.core.View().Epoch():
			// No host drops a copy that counts, or one whose position the rules have not seen.
			f.needsFullSync = false
			offer := binary.AppendUvarint([]byte{offerMessage}, f.subscription)
			offer = binary.AppendUvarint(offer, uint64(l.core.host.Copy.Size()))
			f.member.link.Send(binary.AppendUvarint(offer, l.core.log.Committed()), true)
		case f.listed && f.member.state.Limit > 0 && (limit == 0 || f.member.state.Limit < limit):
			limit, smallest = f.member.state.Limit, f.member.received.Name
		}
	}
	l.core.host.Copy.Limit(limit, smallest)
	l.reads.alone.Store(len(l.replicas) == 0 && l.core.host.Files == nil && len(l.core.View().Lights) == 0)
}

// maxDelay leaves a copy in the view through short pauses, as the cluster survives less without it.
func (l *Lead) maxDelay() time.Duration { return max(l.core.host.AckTimeout, l.core.config.Silence/2) }

// transferTime keeps a current copy in the view through a long write, unless the writes behind it would fail.
func (l *Lead) transferTime(f *replicaState) time.Duration {
	const bytesPerSecond = 16 << 20
	if !f.listed || f.feed == nil {
		return 0
	}
	return min(time.Duration(l.core.log.BytesAfter(f.acked)/bytesPerSecond)*time.Second, maxNoPrimaryWait/2)
}

// reconcileReplicas returns view.Input.InSync and Late.
func (l *Lead) reconcileReplicas(now time.Time) (inSync, late []cache.NodeID) {
	l.reconcilePaces()
	for process, f := range l.replicas {
		if f.sampledAt.IsZero() || f.sampledAt.Before(l.core.resumed) {
			f.sample, f.sampledAt, f.transfer = l.syncs.flushed, now, l.transferTime(f)
		}
		l.evaluateSample(f, now)
		if f.late || f.needsFullSync || f.isLeftOut() {
			late = append(late, process)
		}
		if f.joined && f.acked >= f.joinAt {
			inSync = append(inSync, process)
		}
	}
	return inSync, late
}

// evaluateSample ends a sample. A follower that has taken one in time is waited for from then on.
func (l *Lead) evaluateSample(f *replicaState, now time.Time) {
	if f.sampledAt.IsZero() {
		return
	}
	waited := now.Sub(f.sampledAt) - f.transfer
	overdue := waited > l.maxDelay()
	if m := f.member; m != nil && !m.lateSince.IsZero() { // not even the last copy may delay every write by that much
		overdue = overdue || f.late || (waited > l.core.host.AckTimeout && now.Sub(m.lateSince) > l.maxDelay())
	}
	f.late = f.late || overdue
	barred := overdue || f.isLeftOut()
	f.joined = f.joined && !barred
	if !f.complete || f.acked < f.sample {
		return
	}
	f.sampledAt, f.late = time.Time{}, overdue
	l.noteWait(f, now, waited)
	if !barred && !f.awaited() && f.member != nil && !f.member.received.Stopping {
		f.joined, f.joinAt = true, l.core.log.Index()
	}
}

// A subscribeRequest message asks for the log, as JSON. With ID 0 it ends the subscription.
type subscribeRequest struct {
	ID       uint64        `json:"id"`
	Epoch    view.EpochID  `json:"epoch"`
	Position view.Position `json:"position"`
	Cleared  bool          `json:"cleared,omitempty"` // it is ready for a refill
	compatSubscribe
}

func (l *Lead) receiveSubscribe(m *member, text string) error {
	var s subscribeRequest
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return errMessage
	}
	l.endFeed(m)
	v := l.core.View()
	if s.ID == 0 || !l.core.leading.Load() || s.Epoch != v.Epoch() || l.core.roleOf(m) < role.Full || m.state.Light {
		return nil
	}
	f := l.replicaOf(m.process)
	f.member, f.subscription, f.complete, f.notified = m, s.ID, false, 0
	f.acked = min(f.acked, s.Position.Index)
	fits := f.listed || m.state.Limit == 0 || l.core.host.Copy.Size() <= m.state.Limit // else it refuses the offer
	if fits && !m.state.TooSmall && v.Contains(s.Position) {
		f.feed, _ = l.core.log.Resume(s.ID, s.Position) // nil if the log is too short
	}
	switch {
	case f.feed != nil:
		m.link.Wake()
	case s.Cleared:
		l.beginFullSync(f)
	default:
		f.needsFullSync = true
	}
	l.core.wake()
	return nil
}

func (l *Lead) endFeed(m *member) {
	if f := l.replicas[m.process]; f != nil && f.member == m {
		f.unsubscribe()
	}
}

func (f *replicaState) unsubscribe() {
	if f.endFullSync != nil {
		f.endFullSync()
	}
	f.member, f.subscription, f.feed, f.finishedSyncFeed, f.endFullSync = nil, 0, nil, nil, nil
	f.fullSyncFeed, f.needsFullSync, f.joined = nil, false, false
}

func (l *Lead) beginFullSync(f *replicaState) {
	ctx, cancel := context.WithCancel(l.core.runCtx)
	f.endFullSync, f.acked = cancel, 0
	link, id := f.member.link, f.subscription
	l.activeFullSyncs.Add(1)
	l.core.tasks.Go(func() {
		defer l.activeFullSyncs.Add(-1)
		emit, flush := link.Bulk(ctx)
		fullSync, err := l.core.log.FullSync(id, &l.core.commandLock, emit, func() error {
			l.core.transferred.Add(1)
			return flush(false)
		})
		if err == nil {
			l.setFullSyncFeed(f, id, fullSync.Feed)
			err = l.core.host.Copy.Export(fullSync)
		}
		if err == nil {
			err = fullSync.Finish()
		}
		l.endFullSync(f, id, fullSync, err)
		flush(true) // it fails only with the subscription
	})
}

// IsSendingFullSync reports whether a follower is being sent this member's copy.
func (l *Lead) IsSendingFullSync() bool { return l.activeFullSyncs.Load() > 0 }

func (l *Lead) setFullSyncFeed(f *replicaState, id uint64, feed *replica.Feed) {
	l.core.mu.Lock()
	defer l.core.mu.Unlock()
	if f.subscription == id {
		f.fullSyncFeed = feed
		l.retainLog()
	}
}

func (l *Lead) endFullSync(f *replicaState, id uint64, fullSync *replica.FullSync, err error) {
	l.core.mu.Lock()
	defer l.core.mu.Unlock()
	switch {
	case f.subscription != id:
	case err != nil:
		l.requireFullSync(f, err)
	default:
		f.finishedSyncFeed, f.fullSyncFeed = fullSync.Feed, nil
	}
}

func (l *Lead) requireFullSync(f *replicaState, why error) {
	l.core.config.Logger.Warn("a host cannot be sent the rest of the log, and is refilled", "host", f.member.received.Name, "because", why)
	f.feed, f.fullSyncFeed = nil, nil
	f.complete, f.joined, f.needsFullSync = false, false, true
	l.core.wake()
}

func (l *Lead) receiveAck(m *member, in *valuecodec.Reader, then *callbacks) {
	id, index, whole := in.Uvarint64(), in.Uvarint64(), in.Byte() == 1
	f := l.replicas[m.process]
	if in.Bad != "" || f == nil || f.member != m || f.subscription != id {
		return
	}
	if f.finishedSyncFeed != nil {
		f.feed, f.finishedSyncFeed = f.finishedSyncFeed, nil
		m.link.Wake()
	}
	if f.feed == nil {
		return
	}
	f.acked, f.complete = max(f.acked, min(index, l.core.log.Index())), f.complete || whole
	if f.acked >= f.sample && !f.sampledAt.IsZero() {
		l.evaluateSample(f, time.Now())
		if f.complete && (f.late || !f.listed) && !f.isLeftOut() {
			l.core.wake()
		}
	}
	l.advanceLocked(then)
}

// SendLog emits what is due for a member. The writer of its link calls it until it emits nothing.
func (l *Lead) SendLog(to cache.NodeID, link Link, emit replica.Emit) {
	if !l.core.leading.Load() {
		return
	}
	l.core.mu.Lock()
	f := l.replicas[to]
	if f == nil || f.feed == nil || f.member.link != link {
		l.core.mu.Unlock()
		return
	}
	q := l.ackProgress()
	feed, upTo := f.feed, l.syncs.flushed
	committed := min(q.without(f.member), upTo, l.durable().index)
	f.notified = committed
	awaited := l.appendAwaited(make([]cache.NodeID, 0, 8), f)
	l.core.mu.Unlock()
	feed.Await(upTo, awaited, emit)
	_, err := feed.Next(upTo, committed, emit)
	if err == nil {
		return
	}
	l.core.mu.Lock()
	defer l.core.mu.Unlock()
	if f.feed == feed {
		l.requireFullSync(f, err)
	}
}

// keptForAbsent is how long the whole log is kept for a host that is absent, which spares it a refill.
const keptForAbsent = 24 * time.Hour

// trimLongLog does not wait for the next review, until which a burst of writes would fill the log's share of memory.
func (l *Lead) trimLongLog() {
	l.core.mu.Lock()
	defer l.core.mu.Unlock()
	l.trimLog()
}

// retainLog lends the log spare memory for the followers that writes do not wait for. The log of a refill
// stands still while a large key is sent.
func (l *Lead) retainLog() {
	if l.core.host.Spare == nil {
		return
	}
	sent := uint64(math.MaxUint64)
	for _, f := range l.replicas {
		if feed := cmp.Or(f.feed, f.finishedSyncFeed, f.fullSyncFeed); feed != nil {
			sent = min(sent, feed.Sent())
		}
	}
	l.core.log.Retain(sent, int(min(l.core.host.Spare(), math.MaxInt/2)))
}

// HasAbsent reports whether a host of the view may lack a part of the log.
func (l *Lead) HasAbsent() bool {
	return l.core.HasViews() && slices.ContainsFunc(l.core.View().Hosts, func(h view.Host) bool { return !h.Current && !h.Witness })
}

func (l *Lead) trimLog() {
	l.retainLog()
	needed := l.core.log.Committed()
	for _, f := range l.replicas {
		needed = min(needed, f.acked)
	}
	absent := l.HasAbsent()
	now := l.core.config.Now()
	if !absent || l.allInSyncAt.IsZero() {
		l.allInSyncAt = now
	}
	if !absent || now.Sub(l.allInSyncAt) > keptForAbsent {
		l.core.log.Trim(needed)
	}
}
