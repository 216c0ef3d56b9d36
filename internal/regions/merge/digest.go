// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// A Digest is an incrementally updated summary of a replicated region's contents. Its methods may
// be called concurrently. converge.Digest implements it.
type Digest interface {
	Add(key string, s cache.Stamp)
	Remove(key string, s cache.Stamp)
	// Replace removes one version of a key and adds another.
	Replace(key string, old, now cache.Stamp)
	// Reset removes everything.
	Reset()
}

// UpdateDigest updates the digest when rec replaces prev.
func (l *Layer) UpdateDigest(prev, rec *store.Record) {
	l.ReplaceInDigest(rec.Key, prev.SharedVersion(), rec.SharedVersion())
}

// ReplaceInDigest replaces one version of a key with another in the digest. The stamps are results
// of SharedVersion; a zero stamp means no version.
func (l *Layer) ReplaceInDigest(key string, old, next cache.Stamp) {
	if old != next && l.isCounted(key) {
		l.changeDigest(key, old, next)
	}
}

// isCounted reports whether the digest covers a key. The caller must have locked the key.
func (l *Layer) isCounted(key string) bool {
	return !l.onDemand || l.table.Passed(&l.counted, l.table.Hash(key))
}

func (l *Layer) changeDigest(key string, old, next cache.Stamp) {
	switch {
	case old.IsZero():
		l.digest.Add(key, next)
	case next.IsZero():
		l.digest.Remove(key, old)
	default:
		l.digest.Replace(key, old, next)
	}
	if invariant.Enabled {
		l.trackDigest(key, old, next)
	}
}

// RemoveFromDigest updates the digest when rec is dropped from memory.
func (l *Layer) RemoveFromDigest(rec *store.Record) {
	l.ReplaceInDigest(rec.Key, rec.SharedVersion(), cache.Stamp{})
}

// ResetDigest updates the digest after store.Table.Reset, so that it counts only the range
// tombstones. l may be nil.
func (l *Layer) ResetDigest() {
	if l != nil {
		clear(l.sums[:])
		l.resetToRanges()
	}
}

func (l *Layer) resetToRanges() {
	l.ranges.mu.RLock()
	defer l.ranges.mu.RUnlock()
	l.digest.Reset()
	for _, e := range l.ranges.elementsLocked() {
		l.digest.Add(e.Key, e.Stamp)
	}
}

// DigestAsTombstone updates the digest when a sweep turns rec into a tombstone.
func (l *Layer) DigestAsTombstone(rec *store.Record) {
	l.ReplaceInDigest(rec.Key, rec.SharedVersion(), rec.SharedStamp())
}

// EnsureDigest makes sure that the digest covers all elements. With Config.OnDemand, the first call scans
// the whole table.
func (l *Layer) EnsureDigest() {
	if !l.onDemand {
		return
	}
	l.count.Do(func() {
		l.table.Advance(&l.counted, func(e *store.Entry) {
			if version := e.SharedVersion(); !version.IsZero() {
				l.changeDigest(e.LentKey(), cache.Stamp{}, version)
			}
		})
	})
}
