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

// MaintainsDigest reports whether the digest is being maintained, so that changes must be reported to it.
// l may be nil.
func (l *Layer) MaintainsDigest() bool { return l != nil && !l.idle.Load() }

// EnsureDigest makes sure that the digest covers all elements. If the digest is maintained only on
// demand (Config.OnDemand) and is currently off, it scans the whole table.
func (l *Layer) EnsureDigest(now int64) {
	if !l.onDemand {
		return
	}
	l.countMu.Lock()
	defer l.countMu.Unlock()
	wasIdle := l.lastCountAt == 0
	l.lastCountAt = now
	if !wasIdle {
		return
	}
	l.idle.Store(false)
	l.table.Advance(&l.counted, func(e *store.Entry) {
		if version := e.SharedVersion(); !version.IsZero() {
			l.changeDigest(e.LentKey(), cache.Stamp{}, version)
		}
	})
}

// digestKeepMillis is how long an on-demand digest is maintained after a call of EnsureDigest. It
// is longer than a comparison of replicas takes.
const digestKeepMillis = 30_000

// DropIdleDigest stops maintaining an on-demand digest if EnsureDigest has not been called for
// digestKeepMillis. l may be nil.
func (l *Layer) DropIdleDigest(now int64) {
	if l == nil || !l.onDemand {
		return
	}
	// Housekeeping must not wait while EnsureDigest scans the table.
	locked := l.countMu.TryLock()
	if !locked {
		return
	}
	defer l.countMu.Unlock()
	if l.lastCountAt == 0 || now-l.lastCountAt < digestKeepMillis {
		return
	}
	l.table.LockEach(func(shard int) {
		l.counted.Rewind(shard)
		l.sums[shard] = 0
	})
	l.lastCountAt = 0
	l.idle.Store(true)
	l.resetToRanges()
}
