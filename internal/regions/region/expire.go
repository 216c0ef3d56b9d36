// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// noteExpiry precedes the removal of something that is due at a time.
func (r *Region) noteExpiry(at int64) {
	r.mem.NoteExpiry(at)
	if r.settings.RegionAdapter != nil {
		r.clock.Reached(at) // see beginCommand
	}
}

// Expire drops an element if it is over its lifetime.
func (r *Region) Expire(now int64, key string) { r.mem.Expire(now, key) }

// onExpiry is store.Hooks.Expire. Peers and tiers are sent nothing: they hold the same lifetimes.
func (r *Region) onExpiry(now int64, key string, hash uint64, fields int) {
	r.sendDeferred(key, hash)
	u := inPlaceWrite{region: r, hash: hash, now: now}
	u.Seek(r.mem, key, hash)
	switch {
	case !u.Live():
	case u.Entry.Expired(now):
		r.expireLocked(&store.Write{Now: now, Hash: hash, Prev: u.Entry.Record(), Found: true})
	case u.Entry.FieldsDue(now):
		u.expireFields(fields)
	}
}

// expireLocked drops the expired element that a write has found.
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
