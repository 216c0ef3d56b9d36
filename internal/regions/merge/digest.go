// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"iter"

	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// A Digest sums up what a replicated region holds. Its methods may be called
// by many goroutines at once. Package converge has one.
type Digest interface {
	Add(key string, s cache.Stamp)
	Remove(key string, s cache.Stamp)
	// Replace is Remove of one version of a key and Add of another.
	Replace(key string, old, now cache.Stamp)
	// Reset removes everything.
	Reset()
}

// UpdateDigest keeps the digest in step with memory when rec takes the place of prev.
func (l *Layer) UpdateDigest(prev, rec *store.Record) {
	l.ReplaceInDigest(rec.Key, prev.SharedVersion(), rec.SharedVersion())
}

// ReplaceInDigest is UpdateDigest with the versions as the digest counts them. Zero is none.
func (l *Layer) ReplaceInDigest(key string, old, next cache.Stamp) {
	switch {
	case old == next, l.onDemand && l.uncounted[l.table.ShardOf(l.table.Hash(key))]:
		return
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

// RemoveFromDigest keeps the digest in step when a record leaves memory.
func (l *Layer) RemoveFromDigest(rec *store.Record) {
	l.ReplaceInDigest(rec.Key, rec.SharedVersion(), cache.Stamp{})
}

// ResetDigest keeps the digest in step with store.Table.Reset: only the range tombstones stay. l may be nil.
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

// DigestAsTombstone keeps the digest in step when a sweep turns a record into a tombstone.
func (l *Layer) DigestAsTombstone(rec *store.Record) {
	l.ReplaceInDigest(rec.Key, rec.SharedVersion(), rec.SharedStamp())
}

// Counting reports whether the digest may count elements. l may be nil.
func (l *Layer) Counting() bool { return l != nil && !l.idle.Load() }

// Count returns when the digest counts all elements. That takes a pass over them if the layer was idle.
func (l *Layer) Count(now int64) {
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
	l.table.EachShard(func(shard int, records iter.Seq[store.Record]) {
		l.uncounted[shard] = false
		for rec := range records {
			l.ReplaceInDigest(rec.Key, cache.Stamp{}, rec.SharedVersion())
		}
	})
}

// digestKeepMillis is how long after a call of Count the digest is kept, in ms. It outlasts a verification.
const digestKeepMillis = 30_000

// Rest makes the layer idle if the digest has not been wanted for a while. l may be nil.
func (l *Layer) Rest(now int64) {
	if l == nil || !l.onDemand {
		return
	}
	l.countMu.Lock()
	defer l.countMu.Unlock()
	if l.lastCountAt == 0 || now-l.lastCountAt < digestKeepMillis {
		return
	}
	l.table.LockEach(func(shard int) { l.uncounted[shard], l.sums[shard] = true, 0 })
	l.lastCountAt = 0
	l.idle.Store(true)
	l.resetToRanges()
}
