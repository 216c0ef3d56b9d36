// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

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
	w.begin(r, now, key, hash)
	if w.foundDead() && w.prev.State == cache.Live {
		r.expireLocked(&w)
	}
}

// expireLocked drops the expired element that a write has found.
func (r *Region) expireLocked(w *write) {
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
