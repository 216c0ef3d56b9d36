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

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/db/replication/replica"
	"lateral/internal/db/replication/view"
)

// Lead is the primary's side of replication. It streams the log to the replicas, decides which
// replicas writes wait for, and commits writes.
type Lead struct {
	core       *core
	memberList *MemberList
	stalls     *Stalls
	probes     *probes
	reads      *Reads
	grants     *Grants
	syncs      *Syncs

	flushes sharedFlush // needs no lock

	replicas        map[cache.NodeID]*replicaState // by process; nil unless this host is the primary
	activeFullSyncs atomic.Int32                   // the number of full syncs that are being sent
	allInSyncAt     time.Time                      // the last time at which all data hosts of the view were in sync
	sharedStallAt   time.Time                      // the last time at which sharesStall was true
	lastCopyDelay   time.Duration                  // the average delay above which even the last replica is dropped

	commits    []pendingCommit // in log order; they can remain after this host stops being the primary
	lastCommit atomic.Uint64   // the number of the most recent commit
	// drained is set once all writes of the last term are committed, so that this event requests
	// only one reconcile pass.
	drained bool
	// settling is true while this deposed primary asks the new one which of its writes have
	// survived.
	settling   bool
	settlement atomic.Pointer[settlement] // which writes survived after this host was last deposed, or nil
}

// A replicaState is the primary's record of one replica. core.mu guards it.
type replicaState struct {
	member       *member // nil while the replica has no subscription
	subscription uint64
	feed         *replica.Feed // streams the log; nil while the replica needs or receives a full sync
	// finishedSyncFeed is the feed of a full sync that has been sent completely. It becomes feed at
	// the replica's next acknowledgement.
	finishedSyncFeed *replica.Feed
	fullSyncFeed     *replica.Feed // the feed of the full sync that is being sent
	endFullSync      context.CancelFunc
	needsFullSync    bool // a full sync is needed, and has not been offered yet

	// acked is the highest log index that the replica has acknowledged.
	acked uint64
	// ackedRelaxed is the index up to which the replica has acknowledged the writes of relaxed
	// databases, or 0 if it has not reported one.
	ackedRelaxed uint64

	complete  bool   // the replica has all data up to acked
	notified  uint64 // the commit index that the replica was last sent
	announced uint64 // the end of the log when the replica's link was last flushed
	expected  uint64 // the end of the log when probes were last armed for the replica

	listed bool // the view or a proposed view lists the replica as in sync
	// joined means that writes already wait for the replica, although the view does not list it as
	// in sync yet.
	joined bool
	// joinAt is the end of the log when joined was set. The replica can be listed as in sync once
	// it has acknowledged this index.
	joinAt uint64

	sample    uint64        // the index whose acknowledgement is being timed
	sampledAt time.Time     // when that timing began; zero if none is in progress
	transfer  time.Duration // extra time that is allowed for the bytes up to sample
	late      bool          // the last timed acknowledgement was overdue
	badDisk   bool          // the result of Lead.hasBadDisk in the last reconcile pass
	// largeWriteAt is the last time at which the replica had extra time for a large write.
	largeWriteAt time.Time
	// idleSampledAt is when a sample last counted although the replica had nothing to acknowledge.
	idleSampledAt time.Time
}

// awaited reports whether writes wait for the replica's acknowledgement.
func (f *replicaState) awaited() bool { return f.listed || f.joined }

// begin makes this host the primary of the current view. Writes are accepted only after beginTerm.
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

// end drops the primary's state when this host stops being the primary. Pending commits remain
// until their outcome is known.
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

// setAwaitedReplicas records which processes every write must reach, as decided by the view state
// machine. It also offers the full syncs that are due, and passes the smallest memory limit of the
// listed replicas to the data store.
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
			// The offer makes the replica discard its data. So it is made only after the replica
			// has been dropped from the in-sync list, and after the state machine has seen its
			// position in this epoch.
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

// maxDelay returns how long a replica may take for one acknowledgement. It is long enough to keep a
// replica in sync through short pauses, because the cluster tolerates fewer failures without it.
func (l *Lead) maxDelay() time.Duration { return max(l.core.host.AckTimeout, l.core.config.Silence/2) }

// transferTime returns the extra time that an in-sync replica gets for the bytes that it has not
// acknowledged, so that a large write does not get it dropped. The time is capped, because the
// writes that queue up meanwhile must not time out.
func (l *Lead) transferTime(f *replicaState) time.Duration {
	const bytesPerSecond = 16 << 20
	if !f.listed || f.feed == nil {
		return 0
	}
	return min(time.Duration(l.core.log.BytesAfter(f.acked)/bytesPerSecond)*time.Second, maxNoPrimaryWait/2)
}

// reconcileReplicas times the replicas' acknowledgements, and returns the values for
// view.Input.InSync and view.Input.Late.
func (l *Lead) reconcileReplicas(now time.Time) (inSync, late []cache.NodeID) {
	l.reconcilePaces()
	for process, f := range l.replicas {
		// Time one acknowledgement at a time. Start on the current index if none is being timed, or
		// if a pause of this process has distorted the timing.
		if f.sampledAt.IsZero() || f.sampledAt.Before(l.core.resumed) {
			f.sample, f.sampledAt, f.transfer = l.syncs.flushed, now, l.transferTime(f)
		}
		// While writes wait for this host's own disk, they would gain nothing without the replica. Stop
		// its timer, so that a stall of all disks leaves it in sync, and its clients can read.
		if l.core.diskStalls && f.sampledAt.Before(l.core.reconciled) {
			f.sampledAt = f.sampledAt.Add(now.Sub(l.core.reconciled))
		}
		if f.transfer > 0 {
			f.largeWriteAt = now
		}
		f.badDisk = l.hasBadDisk(process, f, now)
		l.evaluateSample(f, now)
		if f.late || f.needsFullSync || f.badDisk || f.isLeftOut() {
			late = append(late, process)
		}
		if f.joined && f.acked >= f.joinAt {
			inSync = append(inSync, process)
		}
	}
	return inSync, late
}

// evaluateSample checks whether a replica has acknowledged the log index that is being timed, and
// whether it is overdue. Once a replica acknowledges in time, writes start to wait for it, which is
// the first step to becoming in sync.
func (l *Lead) evaluateSample(f *replicaState, now time.Time) {
	if f.sampledAt.IsZero() {
		return
	}
	waited := now.Sub(f.sampledAt) - f.transfer
	overdue := waited > l.maxDelay()
	// maxDelay is meant for an occasional pause. A replica whose heartbeats stay late would delay
	// every write that long, so it gets only the shorter Host.AckTimeout, even if it is the last
	// replica.
	if m := f.member; m != nil && !m.lateSince.IsZero() {
		overdue = overdue || f.late || (waited > l.core.host.AckTimeout && now.Sub(m.lateSince) > l.maxDelay())
	}
	f.late = f.late || overdue
	// A silent replica has acknowledged everything if nothing was written, but must not be waited for again.
	barred := overdue || f.badDisk || f.isLeftOut() || (f.member != nil && f.member.isSilent)
	f.joined = f.joined && !barred
	if !f.complete || f.acked < f.sample {
		return
	}
	// The replica has acknowledged the timed index.
	f.sampledAt, f.late = time.Time{}, overdue
	l.noteWait(f, now, waited)
	if !barred && !f.awaited() && f.member != nil && !f.member.received.Stopping {
		f.joined, f.joinAt = true, l.core.log.Index()
	}
}

// A subscribeRequest asks the primary for the log after a position. It is sent as JSON. ID 0 ends
// the subscription.
type subscribeRequest struct {
	ID       uint64        `json:"id"`
	Epoch    view.EpochID  `json:"epoch"`
	Position view.Position `json:"position"`
	Cleared  bool          `json:"cleared,omitempty"` // the replica has discarded its data, and is ready for a full sync
	// Rewind is set if the replica has discarded only some keys.
	Rewind *rewindRequest `json:"rewind,omitempty"`
}

// receiveSubscribe starts a subscription. It resumes the log at the replica's position if possible.
// Otherwise the replica needs a full sync, which takes two rounds: the primary sends an offer, and
// the replica discards its data and subscribes again with Cleared set.
func (l *Lead) receiveSubscribe(m *member, text string) error {
	var s subscribeRequest
	if err := json.Unmarshal([]byte(text), &s); err != nil {
		return errMessage
	}
	// Any subscribe message ends the previous subscription.
	l.endFeed(m)
	v := l.core.View()
	if s.ID == 0 || !l.core.leading.Load() || s.Epoch != v.Epoch() || l.core.roleOf(m) < cache.FullPeer || m.state.Light {
		return nil
	}
	f := l.replicaOf(m.process)
	f.member, f.subscription, f.complete, f.notified = m, s.ID, false, 0
	f.acked, f.ackedRelaxed = min(f.acked, s.Position.Index), 0
	// Do not resume a replica whose memory limit is too small for the data. It is offered a full
	// sync instead, which it refuses.
	fits := f.listed || m.state.Limit == 0 || l.core.host.Copy.Size() <= m.state.Limit
	if fits && !m.state.TooSmall && v.Contains(s.Position) {
		f.feed, _ = l.core.log.Resume(s.ID, s.Position) // nil if the log no longer reaches back that far
	}
	switch {
	case f.feed != nil:
		m.link.Wake()
	case s.Cleared:
		l.beginFullSync(f, nil)
	case l.mayRewind(s.Rewind):
		l.beginFullSync(f, s.Rewind)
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

// beginFullSync starts a goroutine that sends all keys to a replica, or only the keys of a rewind.
func (l *Lead) beginFullSync(f *replicaState, rewind *rewindRequest) {
	ctx, cancel := context.WithCancel(l.core.runCtx)
	f.endFullSync, f.acked = cancel, 0
	link, id := f.member.link, f.subscription
	l.activeFullSyncs.Add(1)
	l.core.tasks.Go(func() {
		defer l.activeFullSyncs.Add(-1)
		emit, flush := link.Bulk(ctx)
		fullSync, export, err := l.openFullSync(id, rewind, emit, func() error {
			l.core.transferred.Add(1)
			return flush(false)
		})
		if err == nil {
			l.setFullSyncFeed(f, id, fullSync.Feed)
			err = export(fullSync)
		}
		if err == nil {
			err = fullSync.Finish()
		}
		l.endFullSync(f, id, fullSync, err)
		flush(true) // fails only if the subscription has ended
	})
}

// IsSendingFullSync reports whether this host is sending a full sync to a replica.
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

// requireFullSync stops streaming the log to a replica, and marks the replica as needing a full
// sync.
func (l *Lead) requireFullSync(f *replicaState, why error) {
	l.core.config.Logger.Warn("a host cannot be sent the rest of the log, and gets a full sync", "host", f.member.received.Name, "because", why)
	f.feed, f.fullSyncFeed = nil, nil
	f.complete, f.joined, f.needsFullSync = false, false, true
	l.core.wake()
}

// receiveAck handles a replica's acknowledgement, and completes the commits that were waiting for
// it.
func (l *Lead) receiveAck(m *member, in *valuecodec.Reader, then *callbacks) {
	id, index, whole := in.Uvarint64(), in.Uvarint64(), in.Byte() == 1
	var relaxed uint64
	if in.Rest != "" {
		relaxed = in.Uvarint64()
	}
	f := l.replicas[m.process]
	if in.Bad != "" || f == nil || f.member != m || f.subscription != id {
		return
	}
	// The first acknowledgement after a full sync shows that the replica has received all of it, so
	// normal streaming can begin.
	if f.finishedSyncFeed != nil {
		f.feed, f.finishedSyncFeed = f.finishedSyncFeed, nil
		m.link.Wake()
	}
	if f.feed == nil {
		return
	}
	f.acked, f.complete = max(f.acked, min(index, l.core.log.Index())), f.complete || whole
	f.ackedRelaxed = max(f.ackedRelaxed, min(relaxed, l.core.log.Index()))
	if f.acked >= f.sample && !f.sampledAt.IsZero() {
		l.evaluateSample(f, time.Now())
		if f.complete && (f.late || !f.listed) && !f.isLeftOut() && !f.badDisk {
			l.core.wake()
		}
	}
	l.advanceLocked(then)
}

// SendLog emits the log records and the commit index that are due for a replica. The write loop of
// the replica's link calls it until it emits nothing.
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
	// Send only records that are in the local files. The commit index for a replica leaves out its
	// own acknowledgement, because the replica knows what it has applied.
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

// keptForAbsent is how long the log is left untrimmed for an absent host, so that the host can
// resume without a full sync.
const keptForAbsent = 24 * time.Hour

// trimLongLog trims the log as soon as it has grown long. If trimming waited for the next reconcile
// pass, a burst of writes would fill the log's share of memory.
func (l *Lead) trimLongLog() {
	l.core.mu.Lock()
	defer l.core.mu.Unlock()
	l.trimLog()
}

// retainLog lets the log use spare memory for records that have not been sent to every replica yet.
// This matters for the replicas that writes do not wait for. For example, a full sync sends no log
// records while it transfers a large key.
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

// HasAbsent reports whether the view has a data host that is not in sync, and so may be missing
// part of the log.
func (l *Lead) HasAbsent() bool {
	return l.core.HasView() && slices.ContainsFunc(l.core.View().Hosts, func(h view.Host) bool { return !h.Current && !h.Witness })
}

// trimLog releases the records that are committed and that all subscribed replicas have
// acknowledged, unless an absent host may still need them.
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
