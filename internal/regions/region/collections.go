// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The element of a collection (package collection) has the stamp of its newest change, in
// whatever order changes arrive. A change that arrives late alters the members and not the
// stamp, so digests also cover a checksum of the members (cache.Element.Version).
//
// A collection whose last member is removed becomes a tombstone that keeps the collection as its
// value. Unlike a removal of the key it takes nothing that another node adds at the same time.

// editCollection carries out a write of this node. If done is false the result is a small hash,
// which is the command's value now and is put like any other.
func (r *Region) editCollection(c *cache.Command, w *store.Write) (stamp cache.Stamp, done bool) {
	edit := c.Value.Held.(*collection.Edit)
	continues := continuesCollection(w, edit.Kind())
	if !continues || edit.Replaces() {
		flat, ok := edit.Flat(r.replacedUpTo(edit, w), r.settings.HasLegacy(), r.members().KeepsRemoved())
		if ok {
			c.Value = flat
			return stamp, false
		}
	}
	onto := w.Prev.Collection()
	if !continues {
		onto = newCollection(w, edit)
	}
	rec := store.Record{Element: cache.Element{Key: c.Key, Accessed: w.Now}}
	rec.Stamp = r.clock.Next(w.Now)
	rec.Attr = store.OwnAttr(r.attrs.Of(c.Attr))
	if continues && w.Live && !edit.Replaces() {
		rec.Attr = w.Prev.Attr // the command may have read it before a peer's EXPIRE arrived
	}
	rec.Attr = r.attrs.ForCollection(&rec.Element, true)

	var lifeCutoff uint64
	if continues && rec.Attr.LifeFrom == cache.OwnLife && w.Prev.Attr.LifeFrom > cache.OwnLife {
		lifeCutoff = w.Prev.Attr.LifeFrom // else that lifetime would win against OwnLife on peers
	}
	if edit.Replaces() && rec.Attr.LifeFrom > cache.OwnLife {
		// A replacement makes earlier lifetimes void, so the same end is set again as of now.
		rec.Attr = rec.PlainAttr()
		rec.Attr = rec.Attr.WithLife(&rec.Element)
	}
	delta := edit.Commit(onto, rec.Stamp, lifeCutoff)
	next := r.members().Merge(onto, delta, rec.Stamp.Time)
	if continues {
		w.Merged = delta
	}
	if !continues || !w.Prev.Shared {
		delta = edit.Whole() // peers may have nothing to apply a part to
	}
	r.storeCollection(c, w, &rec, next, delta)
	return rec.Stamp, true
}

// replacedUpTo returns the range tombstone of a flat hash that replaces what a key holds. It is the
// present, so that it also voids a lifetime that was set after the last write.
func (r *Region) replacedUpTo(edit *collection.Edit, w *store.Write) cache.Stamp {
	if !edit.Replaces() {
		return w.Prev.Stamp
	}
	return r.clock.Next(w.Now)
}

// continuesCollection reports whether the key has a collection of a kind that is live or was
// emptied. An expired one is not continued.
func continuesCollection(w *store.Write, kind collection.Kind) bool {
	c := w.Prev.Collection()
	if c == nil || c.Kind() != kind {
		return false
	}
	return w.Live || w.Prev.State == cache.Tombstone
}

// newCollection returns what an edit is merged into if it continues no collection: its base, which
// has members if the key holds a flat hash or the edit began outside memory. An empty base records
// the end of what the key held, so that peers drop the members of that.
func newCollection(w *store.Write, edit *collection.Edit) *collection.Collection {
	base := edit.Base()
	if !w.Found || base.Len() > 0 {
		return base
	}
	if w.Live && collection.KindOf(&w.Prev.Value) == edit.Kind() {
		return base
	}
	return base.Cut(w.Prev.Written())
}

// storeCollection stores next as the value of rec, and notifies auxiliaries and watchers. Peers
// are sent the delta, or without one the whole collection.
func (r *Region) storeCollection(c *cache.Command, w *store.Write, rec *store.Record, next *collection.Collection, delta *collection.Delta) {
	rec.Value, rec.State = next.Value(), cache.Live
	if next.Len() == 0 {
		rec.State = cache.Tombstone
		rec.PurgeAfter = r.clock.Reached(w.Now) // its stamp may be older than the change that emptied it
	}
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: c.Key, Stamp: c.Stamp, Caller: c.Caller, More: c.More}
	r.publish(&put, w, rec, delta)
	if rec.State == cache.Live {
		r.commit(&put, w, rec)
		return
	}
	if rec.SharedStamp().IsZero() {
		r.journal.dropped(rec.Key)
		r.mem.Drop(rec.Key, w.Hash)
	} else {
		r.journal.written(w, rec)
		r.mem.Store(*rec, w.Hash, w.Now)
	}
	r.watchers.NotifyRemoved(&put, cache.Remove, rec.Key, rec.Stamp, w.Live)
}

// cutCollection applies a removal of many keys to a collection that was written after it.
func (r *Region) cutCollection(now int64, key string, removal cache.Stamp) {
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	var w store.Write
	r.beginWrite(&w, r.mem.Horizon(now), key, hash)
	w.Now = now
	if w.Prev.Collection() == nil || !w.Prev.Shared {
		return
	}
	if collection.LosesLaterChanges(&w.Prev.Value, removal) {
		r.Merge().RequestResync() // another replica may have kept them
	}
	next := w.Prev.Collection().Cut(removal)
	if next.IsPlain() { // it has lost nothing, and records no removal
		return
	}
	w.Merged = next.Unchanged() // its header has the removal
	rec := store.Record{Element: w.Prev.Element}
	rec.Attr = r.attrs.ValidLife(rec.Attr, next)
	r.storeCollection(&cache.Command{Origin: cache.FromSync, Key: key, Stamp: rec.Stamp}, &w, &rec, next, nil)
}

// purgeCollection frees the tombstones of a collection that is no longer written to.
func (r *Region) purgeCollection(now int64, key string) {
	hash := r.mem.Hash(key)
	r.mem.Lock(hash)
	defer r.mem.Unlock(hash)
	rec, _ := r.mem.Peek(key, hash)
	if rec.Collection() == nil || rec.State != cache.Live {
		return
	}
	next := rec.Collection().Fork()
	r.members().Purge(next, r.clock.Reached(now))
	rec.Value = next.Value()
	r.mem.Store(rec, hash, now)
}
