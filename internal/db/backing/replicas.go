// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"slices"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/storage/remote/masters"
)

// A receipt lists the writes of a batch that the master has stored, but that its replicas may not
// have yet. The writer keeps these changes, and sends them again if the master is replaced. Until
// the receipt is released, the hosts keep the keys in memory.
type receipt struct {
	// the timestamp written to the master after the batch; a replica that has it has the batch too
	watermark uint64
	stored    time.Time
	writes    []storedWrite
}

type storedWrite struct {
	change *keyChange
	unwritten
}

// confirmReplication finds out which batches Valkey's replicas have acknowledged, and stops
// tracking their writes. info is the master's reply to an INFO that was sent right after the lane's
// last batch, on the same connection.
func (w *writer) confirmReplication(ctx context.Context, l *lane, addr string, info *masters.Reply) {
	if info.Err != nil && !masters.IsDenied(info.Err) {
		return
	}
	replication, known := info.Info().Replication()
	if known && !replication.IsMaster {
		w.Refresh()
		return
	}
	masterConfirmed := w.ConfirmedAt(addr)
	w.mu.Lock()
	defer w.mu.Unlock()
	safe, timedOut, before := l.confirmed.Time, false, l.replicas.replicaSet
	// If INFO is refused, rely on the master alone. The status then asks the operator to allow
	// +info.
	if known {
		safe, timedOut = l.replicas.observe(replication, l.confirmed.Time, time.Now(), masterConfirmed)
	}
	if timedOut {
		w.Log.Warn("a Valkey replica of the tier is down or stuck, so writes no longer wait for it", "master", addr)
	}
	if safe > l.replicated || l.replicas.replicaSet != before {
		l.replicated = max(l.replicated, safe)
		w.logWatermarks()
	}
	w.releaseReceiptsLocked(l)

	switch {
	case l.replicated >= l.confirmed.Time:
	// A replica has disconnected, perhaps because it was promoted, so look up the masters again.
	case len(replication.Acked) < l.replicas.Required:
		w.Refresh()
	case !l.lacksWait():
		w.RequestAcks(ctx, addr)
	}
}

func (l *lane) lacksWait() bool { return slices.Contains(l.denied, "+wait") }

func (w *writer) releaseReceiptsLocked(l *lane) {
	n := 0
	for ; n < len(l.receipts) && l.receipts[n].watermark <= l.replicated; n++ {
		for _, write := range l.receipts[n].writes {
			c := write.change
			c.db.moved.Store(true)
			c.receipts--
			if c.receipts == 0 && c.isStored() && !c.dropped {
				w.countLocked(c, -1)
				delete(w.changes, c.name)
			}
		}
	}
	l.receipts = slices.Delete(l.receipts, 0, n)
	if n > 0 {
		sleep.Wake(w.checkpointDue)
	}
	w.reconcileUnreplicatedLocked()
}

// resendLocked queues the writes again that a lane's master has stored, but that its replicas have
// not acknowledged. It is called whenever that server may no longer be the master, or may have lost
// the writes.
func (w *writer) resendLocked(l *lane) {
	for _, r := range l.receipts {
		for _, write := range r.writes {
			write.change.receipts--
			// Look the change up again, since a later write of the key may have replaced it.
			c := w.changes[write.change.name]
			switch {
			case c == nil:
			case c.isStored():
				w.countLocked(c, -1)
				// Use a changeRound of its own that is not in w.rounds, since no reply waits for a
				// resend.
				c.first = unwritten{write.time, &changeRound{began: write.round.began, left: 1}}
				w.countLocked(c, 1)
				w.routeLocked(c)
			default:
				c.first.time = min(c.first.time, write.time)
			}
		}
	}
	l.receipts = nil
	w.reconcileUnreplicatedLocked()
}

// reconcileUnreplicatedLocked recomputes the limit on bytes that Valkey's replicas have not
// acknowledged, and wakes the waiting clients if it is met. No host can evict those keys, so they
// may use only an eighth of the smallest host's memory.
func (w *writer) reconcileUnreplicatedLocked() {
	const partOfMemory = 8
	w.maxUnreplicated = w.MaxQueuedBytes / 2
	if room := w.tier.c.Room(); room > 0 {
		w.maxUnreplicated = min(w.maxUnreplicated, room/partOfMemory)
	}
	if w.replicasCaughtUp != nil && !w.awaitsReplicasLocked() {
		close(w.replicasCaughtUp)
		w.replicasCaughtUp = nil
	}
}

// awaitsReplicasLocked reports whether writes have to slow down until the replicas have caught up.
func (w *writer) awaitsReplicasLocked() bool { return int64(w.unreplicated) > w.maxUnreplicated }

// probeIntervalLocked returns how often a lane should send INFO.
func (w *writer) probeIntervalLocked(l *lane) time.Duration {
	const relaxed = 10 * poll // short enough for several INFO replies between two checkpoints
	switch {
	case len(l.receipts) > 0 && w.unreplicated > checkpointBytes:
		return masters.RetryDelay(l.receipts[0].stored) / 2
	case len(l.receipts) > 0:
		return max(masters.RetryDelay(l.receipts[0].stored)/2, relaxed)
	case len(l.queue) > 0:
		return relaxed
	case l.replicated < l.confirmed.Time, l.full:
		return checkpointEvery
	}
	return w.Heartbeat
}

const (
	// replicaGrace is how long the writer keeps writes for a Valkey replica that has not
	// acknowledged them. To its master, a replica that Sentinel has promoted looks like one that
	// has crashed. The wait must outlast the few seconds until Sentinel reports the promotion, so
	// that the writes can still be resent to the new master.
	replicaGrace = 10 * time.Second
	// maxReplicaGrace bounds the wait for a replica while the master's role cannot be confirmed, as
	// when most Sentinels are down or cannot reach the master.
	maxReplicaGrace = time.Minute
	// rejoinTime is how long a master may be short of a replica after a failover before that is reported.
	rejoinTime = time.Minute
	// missingReplicaReport is how long a missing replica is reported. After that it is assumed to
	// have been removed on purpose.
	missingReplicaReport = 24 * time.Hour
)

// A replicaSet is what is known about the replicas of one Valkey master. It is logged with each
// checkpoint, so that the next Lateral primary can distinguish a master that has just lost its
// replica from a master that never had one.
type replicaSet struct {
	Run string `json:"run"` // run_id of the master process that Required, Syncs and CatchUp describe
	// Required is how many of the master's replicas have to acknowledge a write. It counts all
	// in-sync replicas, because a planned failover may promote any of them.
	Required int `json:"required,omitempty"`
	// Syncs is how often a replica had attached to the master, as last noted from INFO. A higher
	// count in a later INFO reveals a replica that has attached since, even if it has already left
	// again.
	Syncs uint64 `json:"syncs,omitempty"`
	// CatchUp is the replication offset that a lagging replica must reach to count as in sync
	// again. It is 0 unless a replica has lagged for longer than replicaGrace.
	CatchUp uint64 `json:"catch_up,omitempty"`
	// MayBeDeposed is set if the master had already lost a replica when the tracker first saw the
	// master. The missing replica may have been promoted, and this server's writes would then be
	// discarded. So no write counts as replicated until the replicas are back, or until the server
	// is confirmed as the master after replicaGrace.
	MayBeDeposed bool `json:"may_be_deposed,omitempty"`

	// the normal number of replicas: the most seen in sync with this master or its predecessors
	Usual      int   `json:"usual,omitempty"`
	ShortSince int64 `json:"short_since,omitempty"` // Unix ms since which fewer than Usual replicas work, or 0
}

// A replicaTracker determines which batches a Valkey master's replicas have received, from the
// replication offsets in INFO. A batch is identified by its watermark, the timestamp written after
// it. The tracker does no I/O, and reads no clock.
type replicaTracker struct {
	replicaSet
	history string
	// the replication offsets that the replicas have not reached yet, oldest first
	marks []offsetMark
}

// An offsetMark links a batch of writes to an offset in the master's replication stream. A replica
// that has reached the offset has the batch, which is identified by its watermark (a timestamp).
type offsetMark struct {
	watermark, offset uint64
	seen              time.Time
}

// observe updates the tracker from a master's INFO. watermark is the timestamp of the last batch
// that the master has stored. masterConfirmed is when most Sentinels or Cluster nodes last
// reported that server as a master that they can reach.
//
// It returns the timestamp of the latest batch that has now become safe from a failover, or 0.
// timedOut is true if it has given up waiting for a replica.
func (t *replicaTracker) observe(r masters.Replication, watermark uint64, now, masterConfirmed time.Time) (safe uint64, timedOut bool) {
	t.followProcess(r)
	inSync := countAtLeast(r.Acked, max(t.CatchUp, 1))
	t.Required = max(t.Required, inSync)
	t.Usual = max(t.Usual, inSync)

	// A replica that has attached and left again since the last INFO may have been promoted, so
	// wait for it. Skip this after a timeout (CatchUp is set), so that a replica whose sync keeps
	// failing does not delay writes each time.
	if t.Required == 0 && len(r.Acked) == 0 && r.Syncs > t.Syncs && t.CatchUp == 0 {
		t.Required = 1
	}
	if t.Required > 0 {
		t.Syncs = r.Syncs
	}

	if len(r.Acked) >= max(t.Usual, 1) {
		t.MayBeDeposed = false
	}

	// A batch is safe once enough replicas have reached its offset. If that takes too long, stop
	// waiting for the slow replicas until they catch up.
	t.marks = append(t.marks, offsetMark{watermark, r.Offset, now})
	for len(t.marks) > 0 {
		mark := t.marks[0]
		have := countAtLeast(r.Acked, mark.offset)
		overdue := masterConfirmed.Sub(mark.seen) > replicaGrace || now.Sub(mark.seen) > maxReplicaGrace
		if (have < t.Required || t.MayBeDeposed) && !overdue {
			break
		}
		t.MayBeDeposed = false
		if have < t.Required {
			t.Required, t.CatchUp, timedOut = have, max(r.Offset, 1), true
		}
		safe, t.marks = max(safe, mark.watermark), t.marks[1:]
	}
	t.noteShortage(r, now)
	return safe, timedOut
}

// followProcess resets the tracker after the master has restarted or failed over, because the
// recorded offsets and replica counts describe the previous process.
func (t *replicaTracker) followProcess(r masters.Replication) {
	if t.history != "" && t.history != r.History {
		t.marks, t.CatchUp = nil, 0
	}
	t.history = r.History
	if t.Run != r.Run {
		t.Run, t.Required, t.CatchUp, t.marks = r.Run, 0, 0, nil
		t.Syncs = r.Syncs - min(uint64(len(r.Acked)), r.Syncs)
		t.MayBeDeposed = t.Syncs > 0
	}
}

// noteShortage records since when fewer replicas than usual are working. A replica in a full sync
// counts as working, since a full sync can take long after an ordinary failover.
func (t *replicaTracker) noteShortage(r masters.Replication, now time.Time) {
	stuck := countAtLeast(r.Acked, 1) - countAtLeast(r.Acked, max(t.CatchUp, 1))
	working := len(r.Acked) - stuck
	switch {
	case working >= t.Usual:
		t.ShortSince = 0
	case t.ShortSince == 0:
		t.ShortSince = now.UnixMilli()
	case now.Sub(time.UnixMilli(t.ShortSince)) > missingReplicaReport:
		t.Usual, t.ShortSince = t.Required, 0
	}
	if t.Required > 0 && countAtLeast(r.Acked, t.CatchUp) >= max(t.Usual, len(r.Acked)) {
		t.CatchUp = 0
	}
}

// forgetWatermarks is called after the master has lost recent writes. It unlinks the pending
// replication offsets from their batches, so that reaching an offset does not confirm a lost batch.
// The offsets are kept, because they still measure how long the replicas lag.
func (t *replicaTracker) forgetWatermarks() {
	for i := range t.marks {
		t.marks[i].watermark = 0
	}
}

// lacksReplica reports whether the operator should know that a replica is down or stuck.
func (s *replicaSet) lacksReplica(now time.Time) bool {
	return s.ShortSince != 0 && (s.CatchUp != 0 || now.Sub(time.UnixMilli(s.ShortSince)) > rejoinTime)
}

func countAtLeast(offsets []uint64, least uint64) int {
	return len(slices.DeleteFunc(slices.Clone(offsets), func(offset uint64) bool { return offset < least }))
}
