// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The expired fields of a hash are removed before the hash is read or written, and by
// store.Table.ExpireFields. Peers and tiers are not notified, because they know the same expiry
// times. The element's stamp and last access time do not change.

// expireFields removes up to limit expired fields from a live hash.
func (u *inPlaceWrite) expireFields(limit int) {
	r := u.region
	r.noteExpiry(u.now)
	expiry := u.Collection().Expiry(u.now, limit)
	r.mem.CountExpiredFields(expiry.Len())
	if expiry.Len() < u.Collection().Len() {
		u.removeFields(expiry)
	} else {
		r.removeLastFields(&store.Write{Now: u.now, Hash: u.hash, Prev: u.Entry.Record(), Found: true}, expiry)
	}
}

// removeFields removes expired fields in place. At least one field must remain.
func (u *inPlaceWrite) removeFields(expiry *collection.Delta) {
	r, e := u.region, u.Entry
	before := e.SharedVersion()
	r.members().Apply(u.OwnCollection(), expiry, r.clock.Reached(u.now))
	u.CollectionChanged()
	r.Merge().ReplaceInDigest(e.Key(), before, e.SharedVersion())
	if r.watchers.Want(store.Keys) {
		r.watchers.Send(&cache.Event{Kind: cache.Written, Op: cache.Expire, Element: e.Record().Element, Found: true, Origin: cache.LocalOnly})
	}
}

// removeLastFields handles the expiry of all remaining fields of a hash. If the hash is merged with
// peers field by field, it is kept as a tombstone, like any other emptied collection.
func (r *Region) removeLastFields(w *store.Write, expiry *collection.Delta) {
	prev := &w.Prev
	switch {
	case prev.Hidden != nil:
		r.forgetLocally(w)
	case prev.Shared && !prev.Collection().IsPlain():
		rec := *prev
		rec.PurgeAfter = r.clock.Reached(w.Now)
		rec.Value, rec.State = r.members().Merge(prev.Collection(), expiry, rec.PurgeAfter).Value(), cache.Tombstone
		r.Merge().UpdateDigest(prev, &rec)
		r.mem.Store(rec, w.Hash, w.Now)
	default:
		r.Merge().RemoveFromDigest(prev)
		r.mem.Drop(prev.Key, w.Hash)
	}
	r.aux.dropFromDisks(cache.Remove, prev.Key, prev.Stamp)
	r.watchers.NotifyLastFieldExpired(prev.Key, prev.Stamp)
}

// keepFieldTTLs preserves the TTLs of hash fields when a put overwrites the hash with one that is
// encoded as a single string (a flat hash). It does so by converting the put into an edit.
func keepFieldTTLs(c *cache.Command, w *store.Write) {
	if held := w.Prev.Collection(); held != nil && w.Live {
		c.Value = held.KeepingTTLs(c.Value)
	}
}
