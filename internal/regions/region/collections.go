// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// The element of a collection (package collection) carries the stamp of its newest change,
// regardless of the order in which changes arrive. A late change alters the members but not the
// stamp, so digests also cover a checksum of the members (cache.Element.Version).
//
// When its last member is removed, a collection becomes a tombstone that keeps the empty collection
// as its value. Unlike a removal of the key, this does not delete members that another node adds
// concurrently.

// editCollection applies a collection edit made on this node. A small hash is stored flat, that is,
// encoded in a single string. In that case editCollection only puts the encoded hash into c.Value
// and returns done=false, and the caller stores it like any other value.
func (r *Region) editCollection(c *cache.Command, w *store.Write) (stamp cache.Stamp, done bool) {
	edit := c.Value.Held.(*collection.Edit)
	continues := continuesCollection(w, edit.Kind())
	if !continues || edit.Replaces() {
		flat, ok := edit.Flat(r.replacedUpTo(edit, w), r.members().KeepsRemoved())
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
		// Keep the stored attributes: the command may have read them before a peer's EXPIRE
		// arrived.
		rec.Attr = w.Prev.Attr
	}
	rec.Attr = r.attrs.ForCollection(&rec.Element, true)

	var lifeCutoff uint64
	if continues && rec.Attr.LifeFrom == cache.OwnLife && w.Prev.Attr.LifeFrom > cache.OwnLife {
		// This write falls back to the default TTL (OwnLife), which loses a merge against any TTL
		// that was set explicitly. Void the previous TTL, or peers would keep it.
		lifeCutoff = w.Prev.Attr.LifeFrom
	}
	if edit.Replaces() && rec.Attr.LifeFrom > cache.OwnLife {
		// Replacing a collection voids all TTLs that were set earlier, including the one that this
		// write keeps. So set the same expiry time again under the new stamp.
		rec.Attr = rec.PlainAttr()
		rec.Attr = rec.Attr.WithLife(&rec.Element)
	}
	delta := edit.Commit(onto, rec.Stamp, lifeCutoff)
	next := r.members().Merge(onto, delta, rec.Stamp.Time)
	if continues {
		w.Merged = delta
	}
	if !continues || !w.Prev.Shared {
		// Peers may lack the collection that a partial delta applies to, so send all of it.
		delta = edit.Whole()
	}
	r.storeCollection(c, w, &rec, next, delta)
	return rec.Stamp, true
}

// replacedUpTo returns the stamp up to which a new flat hash (one encoded in a single string)
// supersedes the earlier contents of its key. For an edit that replaces the key this is a fresh
// stamp, so that it also voids a TTL that was set after the last write.
func (r *Region) replacedUpTo(edit *collection.Edit, w *store.Write) cache.Stamp {
	if !edit.Replaces() {
		return w.Prev.Stamp
	}
	return r.clock.Next(w.Now)
}

// continuesCollection reports whether an edit extends an existing collection: the key must hold a
// collection of the given kind that is live or was emptied. An expired collection is not extended.
func continuesCollection(w *store.Write, kind collection.Kind) bool {
	c := w.Prev.Collection()
	if c == nil || c.Kind() != kind {
		return false
	}
	return w.Live || w.Prev.State == cache.Tombstone
}

// newCollection returns the collection to merge an edit into when the key has no collection to
// extend. That is the collection from which the edit started. It has members if the key holds a
// hash encoded as a single string, or if the value came from outside memory. If it is empty, it is
// marked as removing the key's previous contents, so that peers drop the old members.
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

// storeCollection stores the collection next as the value of rec, and notifies auxiliaries and
// watchers. Peers are sent delta, or the whole collection if delta is nil.
func (r *Region) storeCollection(c *cache.Command, w *store.Write, rec *store.Record, next *collection.Collection, delta *collection.Delta) {
	rec.Value, rec.State = next.Value(), cache.Live
	if next.Len() == 0 {
		rec.State = cache.Tombstone
		// Count the purge time from now, because the stamp may be older than the change that
		// emptied the collection.
		rec.PurgeAfter = r.clock.Reached(w.Now)
	}
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: c.Key, Stamp: c.Stamp, Caller: c.Caller, More: c.More}
	r.publish(&put, w, rec, delta)
	if rec.State == cache.Live {
		r.commit(&put, w, rec)
		return
	}
	// The collection is empty. Keep its tombstone only if peers share the key.
	if rec.SharedStamp().IsZero() {
		r.journal.dropped(rec.Key)
		r.mem.Drop(rec.Key, w.Hash)
	} else {
		r.journal.written(w, rec)
		r.mem.Store(*rec, w.Hash, w.Now)
	}
	r.watchers.NotifyRemoved(&put, cache.Remove, rec.Key, rec.Stamp, w.Live)
}

// cutCollection applies a range removal to a collection that has a newer stamp than the removal, by
// dropping the members that the removal covers.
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
		// The removal also deletes changes that are newer than itself, and another replica may have
		// kept them.
		r.Merge().RequestResync()
	}
	next := w.Prev.Collection().Cut(removal)
	// A plain collection (one without versions for its members) is unchanged by the cut, so there
	// is nothing to store.
	if next.IsPlain() {
		return
	}
	w.Merged = next.Unchanged() // No member is added; the delta's header carries the removal.
	rec := store.Record{Element: w.Prev.Element}
	rec.Attr = r.attrs.ValidLife(rec.Attr, next)
	r.storeCollection(&cache.Command{Origin: cache.FromSync, Key: key, Stamp: rec.Stamp}, &w, &rec, next, nil)
}

// purgeCollection frees the tombstones of removed members in a live collection. Writes purge them
// too, so this is needed for collections that are no longer written.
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

// Merging a large change into a collection is slow, so the merge is computed ("planned") before the
// shard is locked. See collection.Delta.Plan.

// Plan prepares the put of a large edit without holding a lock. The edit's members are stamped now,
// and the element gets a later stamp from the put. The caller must call end after the put. Until
// then this node does not tell its peers that it has logged all writes up to that stamp, so they
// keep the tombstones that are newer than these members.
func (r *Region) Plan(now int64, key string, edit *collection.Edit) (end func()) {
	turn := r.clock.Begin()
	encoded := edit.Plan(r.clock.Next(now), r.mode.Replicated())
	r.aux.reserveInLog(len(key) + encoded)
	return func() {
		r.aux.reserveInLog(0)
		r.clock.End(turn)
	}
}

// A logReserver is an auxiliary that can allocate buffer space for a large change in advance.
type logReserver interface{ Reserve(bytes int) }

func (x *auxiliaries) reserveInLog(bytes int) {
	for _, b := range x.bindings {
		if log, ok := b.Aux.(logReserver); ok {
			log.Reserve(bytes)
		}
	}
}

// dropOutdatedPlan discards the merge that Plan has precomputed for an edit, if the key has changed
// since: its value, its TTL or a range removal is at least as new as the planned stamp. The members
// then get a new stamp.
func (r *Region) dropOutdatedPlan(c *cache.Command, w *store.Write) {
	edit := c.Value.Held.(*collection.Edit)
	planned := edit.Planned()
	if planned.IsZero() {
		return
	}
	latest := max(w.Prev.Stamp.Time, r.Merge().RemovedUpTo(c.Key, store.TagsOf(c)).Time)
	if w.Found {
		latest = max(latest, w.Prev.Attr.LifeFrom)
	}
	if latest >= planned.Time {
		edit.Unplan()
	}
}

// planForeign precomputes the merge of a large delta from a peer, a disk or a remote tier, before
// the shard is locked.
func (r *Region) planForeign(now int64, c *cache.Command) {
	delta, ok := c.Value.Held.(*collection.Delta)
	if !ok || !delta.Large() {
		return
	}
	snapshot := collection.Empty(delta.Kind())
	if !r.members().KeepsRemoved() {
		delta.Plan(snapshot, 0)
		return
	}
	if r.mode.Replicated() && merge.FromPeer(c.Origin) {
		rec, _, _ := r.lookup(c.Key)
		if held := rec.Collection(); held != nil && held.Kind() == delta.Kind() {
			snapshot = held
		}
	}
	delta.Plan(snapshot, r.clock.Reached(now))
}
