// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"

	"lateral/internal/base/sleep"
)

// A Frontier lets a summary of all entries be built while writes continue. It records how far Advance
// has come in each shard, in the order of a scan (see scan.go). A writer updates the summary only for a
// key that the frontier has passed, because Advance will visit the new version of any other key.
//
// The zero value has passed no key. Each shard's part is guarded by the lock of that shard.
type Frontier struct{ reached [MaxShards]uint64 }

// Passed reports whether f has passed the key with the given hash. The caller must have locked the key.
func (t *Table) Passed(f *Frontier, hash uint64) bool {
	return uint64(bits.Reverse32(uint32(hash))) < f.reached[t.ShardOf(hash)]
}

// Advance moves f to the end of the table, and calls visit with each entry that it passes. visit runs
// under the shard's lock, which is released between small steps. Calls for one Frontier must not overlap.
func (t *Table) Advance(f *Frontier, visit func(*Entry)) {
	for i := range t.shards {
		for t.shards[i].advance(&f.reached[i], visit) {
			sleep.Yield()
		}
	}
}

func (s *shard) advance(reached *uint64, visit func(*Entry)) (more bool) {
	s.lock()
	defer s.unlock()
	if s.count() == 0 {
		*reached = shardEnd
	} else {
		*reached = s.scanBuckets(*reached, 2*bucketsAtOnce, visit)
	}
	return *reached < shardEnd
}
