// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"iter"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// checkNewer guards the rule that the version of a key never falls, not even after an eviction.
func (l *Layer) checkNewer(c *cache.Command, w *store.Write) {
	if held := w.Prev.SharedStamp(); !held.Before(c.Stamp) {
		invariant.Fail("%q falls from version %v to %v", c.Key, held, c.Stamp)
	}
	if l.table.EvictedNewer(c.Key, w.Hash, c.Stamp) {
		invariant.Fail("%q returns with version %v, after a newer one was evicted", c.Key, c.Stamp)
	}
}

// trackDigest repeats a change of the digest in the sum of the key's shard. A zero stamp is no version.
func (l *Layer) trackDigest(key string, old, next cache.Stamp) {
	hash := l.table.Hash(key)
	l.sums[l.table.ShardOf(hash)] += digestTerm(hash, next) - digestTerm(hash, old)
}

func digestTerm(hash uint64, s cache.Stamp) uint64 {
	return (hash | 1) * (s.Time*0x9e3779b97f4a7c15 + uint64(s.Node))
}

// checkDigest tests that the digest counts what the table holds.
func (l *Layer) checkDigest() {
	l.table.EachShard(func(shard int, records iter.Seq[store.Record]) {
		var sum uint64
		for rec := range records {
			sum += digestTerm(l.table.Hash(rec.Key), rec.SharedVersion())
		}
		invariant.Check(sum == l.sums[shard] || l.uncounted[shard], "the digest of region %s differs from its elements", l.region)
	})
}
