// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The expired fields of a hash are removed before it is read or written, and by store.Table.ExpireFields. Peers and
// tiers are sent nothing: they hold the same deadlines. The element keeps its stamp and its last access.

// expireFields removes up to so many expired fields of a live hash.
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

// removeFields applies an expiry that leaves a field, in place.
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
		rec.Value, rec.State = r.members().Merge(prev.Collection(), expiry, rec.PurgeAfter).Value(), cache.Tombstone
		r.Merge().UpdateDigest(prev, &rec)
		r.mem.Store(rec, w.Hash, w.Now)
	default:
		r.Merge().RemoveFromDigest(prev)
		r.mem.Drop(prev.Key, w.Hash)
	}
	r.aux.dropFromDisks(cache.Remove, prev.Key, prev.Stamp)
	r.watchers.Send(&cache.Event{Kind: cache.Expired, Op: cache.Expire, Element: cache.Element{Key: prev.Key, Stamp: prev.Stamp}})
}

// keepFieldTTLs turns the put of a flat hash over one with lifetimes into an edit that keeps them.
func keepFieldTTLs(c *cache.Command, w *store.Write) {
	if held := w.Prev.Collection(); held != nil && w.Live {
		c.Value = held.KeepingTTLs(c.Value)
	}
}
