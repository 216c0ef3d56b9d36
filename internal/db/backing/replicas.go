// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"slices"
	"time"

	"lateral/internal/db/backing/masters"
)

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
