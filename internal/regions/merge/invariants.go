// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"iter"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// checkNewer asserts that the version of a key never decreases, not even after an eviction.
func (l *Layer) checkNewer(c *cache.Command, w *store.Write) {
	if held := w.Prev.SharedStamp(); !held.Before(c.Stamp) {
		invariant.Fail("%q falls from version %v to %v", c.Key, held, c.Stamp)
	}
	if l.table.EvictedNewer(c.Key, w.Hash, c.Stamp) {
		invariant.Fail("%q returns with version %v, after a newer one was evicted", c.Key, c.Stamp)
	}
}

// trackDigest applies a digest change to the checksum of the key's shard, for checkDigest. A zero
// stamp means no version.
func (l *Layer) trackDigest(key string, old, next cache.Stamp) {
	hash := l.table.Hash(key)
	l.sums[l.table.ShardOf(hash)] += digestTerm(hash, next) - digestTerm(hash, old)
}

func digestTerm(hash uint64, s cache.Stamp) uint64 {
	return (hash | 1) * (s.Time*0x9e3779b97f4a7c15 + uint64(s.Node))
}

// checkDigest asserts that the digest counts exactly the versions in the table.
func (l *Layer) checkDigest() {
	l.table.EachShard(func(shard int, records iter.Seq[store.Record]) {
		var sum uint64
		for rec := range records {
			if l.isCounted(rec.Key) {
				sum += digestTerm(l.table.Hash(rec.Key), rec.SharedVersion())
			}
		}
		invariant.Check(sum == l.sums[shard], "the digest of region %s differs from its elements", l.region)
	})
}
