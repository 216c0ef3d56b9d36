// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"sync"

	"lateral/internal/storage/store"
)

// MayBeOutdated reports whether an evicted element may have been replaced by a newer version that
// has expired without a tombstone. Such an element must not be spooled, because the disk would keep
// serving it.
func (l *Layer) MayBeOutdated(rec *store.Record) bool {
	if l == nil || rec.Stamp.Time > l.unseen.Load() {
		// This is the usual case: no newer version has left memory before all nodes had it.
		return false
	}
	// Only expired versions matter here. If a newer version was evicted instead, it is on the disk,
	// which keeps the larger stamp.
	return rec.Stamp.Time < l.expired.get(l.table.Hash(rec.Key))
}

// maxExpiredVersions is the size of each generation of expiredVersions.
const maxExpiredVersions = 1 << 14

// expiredVersions remembers the latest versions that expired without a tombstone before all nodes
// had received them. An older version of the same key may still arrive.
type expiredVersions struct {
	mu         sync.Mutex        // guards the fields below
	young, old map[uint64]uint64 // two generations of stamp times, by key hash
}

func (v *expiredVersions) add(hash, time uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	if v.young == nil || len(v.young) >= maxExpiredVersions {
		v.old = v.young
		v.young = map[uint64]uint64{}
	}
	v.young[hash] = max(v.young[hash], time)
}

// get returns the stamp time of the key's expired version, or 0.
func (v *expiredVersions) get(hash uint64) uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return max(v.young[hash], v.old[hash])
}
