// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// An element that is due is hidden from each reader by that reader's time. It is removed only by the
// horizon, since a write that has found it live may still be on its way: in the primary's log, or in a
// transaction of this node.

// horizon returns the time by which elements and fields may be removed.
func (r *Region) horizon(now int64) int64 {
	if at := r.mem.budget.freeze.at.Load(); at != 0 {
		now = min(now, at)
	}
	return r.logTime(now)
}

// logTime is now for files that are being read. No log continues them: a sync does, which brings whole elements.
func (r *Region) logTime(now int64) int64 {
	if r.settings.LogTime == nil || r.mem.restoring {
		return now
	}
	return r.settings.LogTime(now)
}

// noteExpiry precedes the removal of something that is due at a time.
func (r *Region) noteExpiry(at int64) {
	storeMax(&r.expiredAt, uint64(at))
	if r.settings.Ordered {
		r.clock.Reached(at) // see write.beginCommand
	}
}

// ExpiredAfter reports whether something may have been removed that was still live at a time.
func (r *Region) ExpiredAfter(at int64) bool { return int64(r.expiredAt.Load()) > at }

// Expire drops an element if it is over its lifetime.
func (r *Region) Expire(now int64, key string) {
	r.expire(now, key, hashOf(key, r.seed))
	r.mem.evict() // of tombstones
}

// expire drops an element that a read found over its lifetime, unless a writer was faster. Peers
// are sent nothing: they hold the same lifetime.
func (r *Region) expire(now int64, key string, hash uint64) {
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	var w write
	w.begin(r, r.horizon(now), key, hash)
	if w.foundDead() && w.prev.State == cache.Live {
		r.expireLocked(&w)
	}
}

// expireLocked drops the expired element that a write has found.
func (r *Region) expireLocked(w *write) {
	r.noteExpiry(w.now)
	rec := &w.prev
	if rec.hidden != nil {
		r.forgetLocally(w)
	} else {
		r.dropExpired(w)
	}
	r.dropFromDisks(cache.Remove, rec.Key, rec.Stamp)
	r.notifyGone(cache.Expired, rec)
}

func (r *Region) dropExpired(w *write) {
	rec := &w.prev
	leavesTombstone := r.expiryLeavesTombstone(w.now, rec)
	if leavesTombstone {
		stamp, written := r.expiryTombstone(rec)
		r.leaveTombstone(w, rec.Key, cache.FromSync, stamp, &cache.Attributes{Written: written})
		return
	}
	r.removeFromDigest(rec)
	r.mem.drop(rec.Key, w.hash)
}
