// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"sync"

	"lateral/internal/storage/store"
)

// MayBeOutdated reports whether an element that leaves memory may have a successor of which no trace
// is left. On a disk it would be served for good. Every other element is spooled.
func (l *Layer) MayBeOutdated(rec *store.Record) bool {
	if l == nil || rec.Stamp.Time > l.unseen.Load() {
		return false // nothing newer has left memory early: the usual case
	}
	// A successor that was evicted is on the disk, which keeps the larger stamp.
	return rec.Stamp.Time < l.expired.get(l.table.Hash(rec.Key))
}

// maxExpiredVersions is the size of each generation of expiredVersions.
const maxExpiredVersions = 1 << 14

// expiredVersions are the latest versions that expired without a tombstone before all nodes had
// them. An older version of the same key may still arrive.
type expiredVersions struct {
	mu         sync.Mutex        // guards what follows
	young, old map[uint64]uint64 // times of stamps, by the hash of the key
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

// get returns the time of a key's version, or 0.
func (v *expiredVersions) get(hash uint64) uint64 {
	v.mu.Lock()
	defer v.mu.Unlock()
	return max(v.young[hash], v.old[hash])
}
