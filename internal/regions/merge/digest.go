// SPDX-License-Identifier: Apache-2.0

package merge

import (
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
	l.ReplaceInDigest(rec.Key, digestVersion(prev), digestVersion(rec))
}

// ReplaceInDigest is UpdateDigest with the versions as the digest counts them. Zero is none.
func (l *Layer) ReplaceInDigest(key string, old, next cache.Stamp) {
	switch {
	case old == next:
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
	l.ReplaceInDigest(rec.Key, digestVersion(rec), cache.Stamp{})
}

// ResetDigest keeps the digest in step with store.Table.Reset: only the range tombstones stay. l may be nil.
func (l *Layer) ResetDigest() {
	if l == nil {
		return
	}
	l.ranges.mu.RLock()
	defer l.ranges.mu.RUnlock()
	l.digest.Reset()
	clear(l.sums[:])
	for _, e := range l.ranges.elementsLocked() {
		l.digest.Add(e.Key, e.Stamp)
	}
}

// DigestAsTombstone keeps the digest in step when a sweep turns a record into a tombstone.
func (l *Layer) DigestAsTombstone(rec *store.Record) {
	l.ReplaceInDigest(rec.Key, digestVersion(rec), rec.SharedStamp())
}

// digestVersion is SharedStamp as the digest counts it, with the lifetime.
func digestVersion(rec *store.Record) cache.Stamp {
	switch {
	case rec.Hidden != nil:
		return cache.VersionOf(rec.Hidden.Stamp, rec.Hidden.Attr, rec.Hidden.State)
	case rec.Shared:
		return rec.Version()
	}
	return cache.Stamp{}
}
