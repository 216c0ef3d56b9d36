// SPDX-License-Identifier: Apache-2.0

//go:build ci

package backing

import (
	"testing"
	"time"

	"lateral/internal/storage/remote/masters"
)

func TestReplicaTracker(t *testing.T) {
	// A look is one INFO reply from a Valkey master, with the tracker's expected state afterwards.
	type look struct {
		second, offset, syncs uint64
		acked                 []uint64
		safe                  uint64 // the highest offset that counts as replicated afterwards
		reported              bool
		run                   string
		unconfirmed           bool // no Sentinel answers
	}
	for name, looks := range map[string][]look{
		"no replica": {{offset: 10, safe: 10}},
		"all replicas count": {
			{offset: 10, syncs: 2, acked: []uint64{10, 5}},
			{offset: 20, syncs: 2, acked: []uint64{20, 10}, safe: 10},
		},
		"one of two is promoted": {
			{offset: 10, syncs: 2, acked: []uint64{10, 10}, safe: 10},
			{second: 1, offset: 20, syncs: 2, acked: []uint64{20}, safe: 10},
			{second: 11, offset: 30, syncs: 2, acked: []uint64{30}, safe: 10},
			{second: 12, offset: 40, syncs: 2, acked: []uint64{30}, safe: 30, reported: true},
			{second: 25 * 3600, offset: 40, syncs: 2, acked: []uint64{40}, safe: 40},
		},
		"no Sentinel confirms the master": {
			{offset: 10, syncs: 1, acked: []uint64{10}, safe: 10},
			{second: 1, offset: 20, syncs: 1, safe: 10, unconfirmed: true},
			{second: 50, offset: 20, syncs: 1, safe: 10, unconfirmed: true},
			{second: 62, offset: 20, syncs: 1, safe: 20, unconfirmed: true, reported: true},
		},
		"a full sync delays nothing": {
			{offset: 10, syncs: 1, acked: []uint64{0}, safe: 10},
			{second: 100, offset: 20, syncs: 1, acked: []uint64{15}, safe: 10},
		},
		"a replica comes and goes unseen": {
			{offset: 10, safe: 10},
			{second: 1, offset: 20, syncs: 1, safe: 10},
			{second: 12, offset: 30, syncs: 2, safe: 30},
			{second: 13, offset: 40, syncs: 3, safe: 40},
		},
		"a stuck replica counts again when it has caught up": {
			{offset: 10, syncs: 1, acked: []uint64{5}},
			{second: 11, offset: 20, syncs: 1, acked: []uint64{5}, safe: 20, reported: true},
			{second: 12, offset: 30, syncs: 1, acked: []uint64{15}, safe: 30, reported: true},
			{second: 13, offset: 40, syncs: 1, acked: []uint64{35}, safe: 30},
		},
		"a new master that never had a replica delays nothing": {
			{offset: 10, syncs: 1, acked: []uint64{10}, safe: 10},
			{second: 1, offset: 20, run: "new", safe: 20},
		},
		"a new master may have been replaced already": {
			{offset: 10, syncs: 2, acked: []uint64{10, 10}, safe: 10},
			{second: 1, offset: 20, syncs: 2, run: "new", acked: []uint64{20}, safe: 10},
			{second: 2, offset: 30, syncs: 3, run: "new", acked: []uint64{30, 0}, safe: 30},
		},
		"the first master may have been replaced already": {
			{offset: 10, syncs: 1},
			{second: 11, offset: 20, syncs: 1, safe: 20},
		},
		"the old master has a minute to rejoin": {
			{offset: 10, syncs: 1, acked: []uint64{10}, safe: 10},
			{second: 1, offset: 20, syncs: 7, run: "new", safe: 10},
			{second: 60, offset: 30, syncs: 7, run: "new", safe: 30},
			{second: 62, offset: 30, syncs: 7, run: "new", safe: 30, reported: true},
			{second: 63, offset: 40, syncs: 8, run: "new", acked: []uint64{0}, safe: 40},
		},
	} {
		var tracker replicaTracker
		var safe uint64
		var confirmed time.Time
		for i, l := range looks {
			now := time.Unix(1e9+int64(l.second), 0)
			if !l.unconfirmed {
				confirmed = now
			}
			state := masters.Replication{Run: "run" + l.run, History: "id" + l.run, IsMaster: true, Offset: l.offset, Syncs: l.syncs, Acked: l.acked}
			next, _ := tracker.observe(state, l.offset, now, confirmed)
			safe = max(safe, next)
			if reported := tracker.lacksReplica(now); safe != l.safe || reported != l.reported {
				t.Errorf("%s, sample %d: safe watermark = %d, reported = %v; want %d, %v", name, i, safe, reported, l.safe, l.reported)
			}
		}
	}
}
