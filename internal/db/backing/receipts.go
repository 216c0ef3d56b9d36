// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"context"
	"slices"
	"time"

	"lateral/internal/base/sleep"
	"lateral/internal/db/backing/masters"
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
