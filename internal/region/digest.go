// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// A Digest sums up what a replicated region holds. Its methods may be called
// by many goroutines at once. Package converge has one.
type Digest interface {
	Add(key string, s cache.Stamp)
	Remove(key string, s cache.Stamp)
	// Replace is Remove of one version of a key and Add of another.
	Replace(key string, old, now cache.Stamp)
}

// updateDigest keeps the digest in step with memory when rec takes the place of prev.
func (r *Region) updateDigest(prev, rec *record) {
	old, now := prev.digestVersion(), rec.digestVersion()
	if old == now {
		return
	}
	switch {
	case old.IsZero():
		r.digest.Add(rec.Key, now)
	case now.IsZero():
		r.digest.Remove(rec.Key, old)
	default:
		r.digest.Replace(rec.Key, old, now)
	}
}

// removeFromDigest keeps the digest in step when a record leaves memory.
func (r *Region) removeFromDigest(rec *record) {
	if s := rec.digestVersion(); !s.IsZero() {
		r.digest.Remove(rec.Key, s)
	}
}

// digestAsTombstone keeps the digest in step when a sweep turns a record into a tombstone.
func (r *Region) digestAsTombstone(rec *record) {
	if old, now := rec.digestVersion(), rec.sharedStamp(); old != now {
		r.digest.Replace(rec.Key, old, now)
	}
}
