// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// noteExpiry must be called before removing an element or field that has expired at time at (Unix
// ms).
func (r *Region) noteExpiry(at int64) {
	r.mem.NoteExpiry(at)
	if r.settings.RegionAdapter != nil {
		// Make later stamps exceed the expiry time, so that peers see the key as expired when they
		// apply a later write (see beginCommand).
		r.clock.Reached(at)
	}
}

// Expire drops the element under key if it has expired.
func (r *Region) Expire(now int64, key string) { r.mem.Expire(now, key) }

// onExpiry implements store.Hooks.Expire. It removes an expired element, or at most maxFields
// expired fields of a hash. Peers and remote tiers are not notified, because they know the same
// TTLs.
func (r *Region) onExpiry(now int64, key string, hash uint64, maxFields int) {
	r.sendDeferred(key, hash)
	u := inPlaceWrite{region: r, hash: hash, now: now}
	u.Seek(r.mem, key, hash)
	switch {
	case !u.Live():
	case u.Entry.Expired(now):
		r.expireLocked(&store.Write{Now: now, Hash: hash, Prev: u.Entry.Record(), Found: true})
	case u.Entry.FieldsDue(now):
		u.expireFields(maxFields)
	}
}

// expireLocked removes the expired element w.Prev from memory and disks, and notifies the watchers.
// The shard must be locked.
func (r *Region) expireLocked(w *store.Write) {
	r.noteExpiry(w.Now)
	rec := &w.Prev
	if rec.Hidden != nil {
		r.forgetLocally(w)
	} else {
		r.dropExpired(w)
	}
	r.aux.dropFromDisks(cache.Remove, rec.Key, rec.Stamp)
	r.notifyGone(cache.Expired, rec)
}

// dropExpired removes the expired element w.Prev from memory, leaving a tombstone if the merge
// layer needs one.
func (r *Region) dropExpired(w *store.Write) {
	rec := &w.Prev
	leavesTombstone := r.Merge().ExpiryLeavesTombstone(w.Now, rec)
	if leavesTombstone {
		stamp, written := r.Merge().ExpiryTombstone(rec)
		r.leaveTombstone(w, rec.Key, cache.FromSync, stamp, &cache.Attributes{Written: written})
		return
	}
	r.Merge().RemoveFromDigest(rec)
	r.mem.Drop(rec.Key, w.Hash)
}
