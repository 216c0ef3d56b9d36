// SPDX-License-Identifier: Apache-2.0

package backing

import (
	"slices"
	"time"

	"lateral/internal/db/backing/masters"
)

const (
	// replicaGrace is how long writes wait for a replica. A replica that Sentinel has promoted looks to its old master like
	// one that has crashed, so this has to outlast the few seconds until Sentinel reports the new master.
	replicaGrace = 10 * time.Second
	// maxReplicaGrace applies while the layout cannot be read, as when all Sentinels are down.
	maxReplicaGrace = time.Minute
	// rejoinTime is how long a master may be short of a replica after a failover before that is reported.
	rejoinTime = time.Minute
	// missingReplicaReport is how long it is reported. After that the replica is taken to have been removed on purpose.
	missingReplicaReport = 24 * time.Hour
)

// A replicaSet is what is known about the replicas of one master. The log carries it with the master's beacon, since the
// next primary must not take a master that has just lost its replica for one that never had any.
type replicaSet struct {
	Run string `json:"run"` // the master's process, to which Required, Syncs and CatchUp belong
	// Required is how many replicas have to acknowledge a write. It covers all that are in sync, because a planned failover
	// may promote any of them.
	Required int    `json:"required,omitempty"`
	Syncs    uint64 `json:"syncs,omitempty"` // how many of the master's syncs are accounted for
	// CatchUp is the offset that a replica has to reach to count again. It is 0 unless a replica has exceeded replicaGrace.
	CatchUp uint64 `json:"catch_up,omitempty"`
	// MayBeDeposed is set if the process had lost a replica before it was first seen, since that replica may have been
	// promoted. No write is safe until the replicas are back, or the process is still the master after replicaGrace.
	MayBeDeposed bool `json:"may_be_deposed,omitempty"`

	Usual      int   `json:"usual,omitempty"`       // the highest Required of this master and its predecessors
	ShortSince int64 `json:"short_since,omitempty"` // since when fewer replicas than that work, in Unix ms; or 0
}

// A replicaTracker decides which beacons of one master its replicas have. It does no I/O, and reads no clock.
type replicaTracker struct {
	replicaSet
	history string
	marks   []offsetMark // those that the replicas have not reached, oldest first
}

// An offsetMark says that the master's replication stream contains a beacon before an offset.
type offsetMark struct {
	watermark, offset uint64
	seen              time.Time
}

// observe is given the state of a master that has the given beacon. masterConfirmed is when Sentinel or the Cluster last
// named that server as the master. It returns the latest beacon that has become safe, or 0, and whether it has stopped
// waiting for a replica.
func (t *replicaTracker) observe(r masters.Replication, watermark uint64, now, masterConfirmed time.Time) (safe uint64, timedOut bool) {
	t.followProcess(r)
	inSync := countAtLeast(r.Acked, max(t.CatchUp, 1))
	t.Required = max(t.Required, inSync)
	t.Usual = max(t.Usual, inSync)

	// A replica that has attached and left again since the last look may have been promoted. The exception for CatchUp
	// keeps a replica whose sync fails over and over from delaying writes each time.
	if t.Required == 0 && len(r.Acked) == 0 && r.Syncs > t.Syncs && t.CatchUp == 0 {
		t.Required = 1
	}
	if t.Required > 0 {
		t.Syncs = r.Syncs
	}

	if len(r.Acked) >= max(t.Usual, 1) {
		t.MayBeDeposed = false
	}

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

// followProcess starts over after a failover or a restart, since offsets and replicas belong to one process.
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

// noteShortage counts a replica in a full sync as working, since that can take long after an ordinary failover.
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

// forgetWatermarks follows a change of the master that has taken beacons back. The marks still time the replicas.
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
