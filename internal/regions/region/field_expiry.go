// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The expired fields of a hash are removed before it is read or written, and by ExpireFields. Peers and
// tiers are sent nothing: they hold the same deadlines. The element keeps its stamp and its last access.

// fieldsPerLock bounds for how long ExpireFields keeps the clients of a shard waiting.
const fieldsPerLock = 512

// ExpireFields removes the expired fields of about so many hashes; with a negative number, of all.
// It reports whether any field has a lifetime.
func (r *Region) ExpireFields(now int64, hashes int) (timed bool) {
	return r.mem.ExpireFields(now, hashes, func(now int64, key string) {
		r.expireFieldsLocked(now, key, r.mem.Hash(key), fieldsPerLock)
	})
}

// expireFieldsLocked removes up to so many expired fields of a live hash. The caller has locked its shard.
func (r *Region) expireFieldsLocked(now int64, key string, hash uint64, limit int) {
	u := update{region: r, hash: hash, now: now}
	u.Seek(r.mem, key, hash)
	if r.hasEnded(u.Entry, now) {
		r.expireLocked(&store.Write{Now: now, Hash: hash, Prev: u.Entry.Record(), Found: true})
		return
	}
	r.noteExpiry(now)
	expiry := u.Collection().Expiry(now, limit)
	r.mem.CountExpiredFields(expiry.Len())
	if expiry.Len() < u.Collection().Len() {
		u.removeFields(expiry)
	} else {
		r.removeLastFields(&store.Write{Now: now, Hash: hash, Prev: u.Entry.Record(), Found: true}, expiry)
	}
}

// hasEnded reports whether this copy may remove a key as a whole.
func (r *Region) hasEnded(e *store.Entry, now int64) bool {
	if !e.Expired(now) {
		return false
	}
	rec := e.Record()
	return !r.idlesByLog(&rec, now)
}

// removeFields applies an expiry that leaves a field, in place.
func (u *update) removeFields(expiry *collection.Delta) {
	r, e := u.region, u.Entry
	c := u.OwnCollection()
	checksum := c.Checksum()
	r.members.Apply(c, expiry, r.clock.Reached(u.now))
	u.CollectionChanged()
	if e.IsShared() {
		u.replaceInDigest(e.Stamp(), checksum, c.Checksum())
	}
	if r.watchers.Watched() {
		r.watchers.send(&cache.Event{Kind: cache.Written, Op: cache.Expire, Element: e.Record().Element, Found: true, Origin: cache.LocalOnly})
	}
}

// removeLastFields applies an expiry that empties a hash. A replica that merges keeps it as a tombstone, like any
// emptied collection.
func (r *Region) removeLastFields(w *store.Write, expiry *collection.Delta) {
	prev := &w.Prev
	switch {
	case prev.Hidden != nil:
		r.forgetLocally(w)
	case prev.Shared && !prev.Collection().IsPlain():
		rec := *prev
		rec.PurgeAfter = r.clock.Reached(w.Now)
		rec.Value, rec.State = r.members.Merge(prev.Collection(), expiry, rec.PurgeAfter).Value(), cache.Tombstone
		r.merge.UpdateDigest(prev, &rec)
		r.mem.Store(rec, w.Hash, w.Now)
	default:
		r.merge.RemoveFromDigest(prev)
		r.mem.Drop(prev.Key, w.Hash)
	}
	r.aux.dropFromDisks(cache.Remove, prev.Key, prev.Stamp)
	if r.watchers.Watched() {
		r.watchers.send(&cache.Event{Kind: cache.Expired, Op: cache.Expire, Element: cache.Element{Key: prev.Key, Stamp: prev.Stamp}})
	}
}

// keepFieldLifetimes turns the put of a flat hash over one with lifetimes into an edit that keeps them.
func keepFieldLifetimes(c *cache.Command, w *store.Write) {
	if held := w.Prev.Collection(); held != nil && w.Live {
		c.Value = held.KeepingLifetimes(c.Value)
	}
}
