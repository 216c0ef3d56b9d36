// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/store/collection"
)

// The element of a collection (package collection) has the stamp of its newest change, in
// whatever order changes arrive. A change that arrives late alters the members and not the
// stamp, so digests also cover a checksum of the members (cache.Element.Version).
//
// A collection whose last member is removed becomes a tombstone that keeps the collection as its
// value. Unlike a removal of the key it takes nothing that another node adds at the same time.

// How many bytes of tombstones a collection keeps while a member of the mesh lacks them: some
// 80,000. A node that knows no members needs them only for one that it is about to meet.
const (
	keepRemoved      = 4 << 20
	keepRemovedAlone = 4 << 10
)

// editCollection carries out a write of this node. If done is false the result is a small hash,
// which is the command's value now and is put like any other.
func (r *Region) editCollection(c *cache.Command, w *write) (stamp cache.Stamp, done bool) {
	edit := c.Value.Held.(*collection.Edit)
	continues := w.continuesCollection(edit.Kind())
	if !continues || edit.Replaces() {
		flat, ok := edit.Flat(r.replacedUpTo(edit, w), r.hasLegacyPeer(), r.keepsRemovedMembers())
		if ok {
			c.Value = flat
			return stamp, false
		}
	}
	onto := w.prev.collection()
	if !continues {
		onto = w.newCollection(edit)
	}
	rec := record{Element: cache.Element{Key: c.Key, Accessed: w.now}}
	rec.Stamp = r.clock.Next(w.now)
	rec.Attr = ownAttr(r.attributesAt(c, rec.Stamp))
	if continues && w.live && !edit.Replaces() {
		rec.Attr = w.prev.Attr // the command may have read it before a peer's EXPIRE arrived
	}
	rec.Attr = r.collectionAttr(&rec.Element, true)

	var lifeCutoff uint64
	if continues && rec.Attr.LifeFrom == cache.OwnLife && w.prev.Attr.LifeFrom > cache.OwnLife {
		lifeCutoff = w.prev.Attr.LifeFrom // else that lifetime would win against OwnLife on peers
	}
	if edit.Replaces() && rec.Attr.LifeFrom > cache.OwnLife {
		// A replacement makes earlier lifetimes void, so the same end is set again as of now.
		rec.Attr = rec.PlainAttr()
		rec.Attr = rec.Attr.WithLife(&rec.Element)
	}
	delta := edit.Commit(onto, rec.Stamp, lifeCutoff)
	next := r.mergeDelta(onto, delta, rec.Stamp.Time)
	if continues {
		w.merged = delta
	}
	if !continues || !w.prev.shared {
		delta = edit.Whole() // peers may have nothing to apply a part to
	}
	r.storeCollection(c, w, &rec, next, delta)
	return rec.Stamp, true
}

// replacedUpTo returns the range tombstone of a flat hash that replaces what a key holds. It is the
// present, so that it also voids a lifetime that was set after the last write.
func (r *Region) replacedUpTo(edit *collection.Edit, w *write) cache.Stamp {
	if !edit.Replaces() || mutant.Off(mutant.ReplacementVoidsLifetimes) {
		return w.prev.Stamp
	}
	return r.clock.Next(w.now)
}

// continuesCollection reports whether the key has a collection of a kind that is live or was
// emptied. An expired one is not continued.
func (w *write) continuesCollection(kind collection.Kind) bool {
	c := w.prev.collection()
	if c == nil || c.Kind() != kind {
		return false
	}
	return w.live || w.prev.State == cache.Tombstone
}

// newCollection returns what an edit is merged into if it continues no collection: its base, which
// has members if the key holds a flat hash or the edit began outside memory. An empty base records
// the end of what the key held, so that peers drop the members of that.
func (w *write) newCollection(edit *collection.Edit) *collection.Collection {
	base := edit.Base()
	if !w.found || base.Len() > 0 {
		return base
	}
	if w.live && collection.KindOf(&w.prev.Value) == edit.Kind() {
		return base
	}
	return base.Cut(w.prev.Written())
}

// collectionAttr returns the attributes of an element with a LifeFrom, since the stamp of a
// collection moves with every write. The region's own lifetime does start again with a write.
func (r *Region) collectionAttr(e *cache.Element, written bool) *cache.Attributes {
	a := e.Attr
	switch {
	case a.LifeFrom == cache.OwnLife:
		return a
	case sameLife(a, r.attr) && (written || a.LifeFrom == 0 || e.Value.Form == cache.FormHash):
		return r.withRegionLife(a)
	case a.LifeFrom == 0:
		return a.WithLife(e)
	}
	return a
}

// mergeDelta merges a delta that arrives at a time of the clock, and purges tombstones.
func (r *Region) mergeDelta(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	next := onto.Fork()
	r.applyDelta(next, d, at)
	return next
}

// applyDelta is mergeDelta in place.
func (r *Region) applyDelta(c *collection.Collection, d *collection.Delta, at uint64) {
	if !r.keepsRemovedMembers() {
		c.Apply(d, 0)
		return
	}
	if d.Removes() {
		storeMax(&r.memberRemoved, at)
	}
	r.purge(c, at)
	c.Apply(d, at)
}

// keepsRemovedMembers reports whether collections are merged with those of other nodes.
func (r *Region) keepsRemovedMembers() bool { return r.mode.Replicated() || r.tierMerges }

// purge drops the tombstones of members that all nodes have, or that are over the limit. at is the
// time of the clock.
func (r *Region) purge(c *collection.Collection, at uint64) {
	if c.RemovedBytes() == 0 {
		return
	}
	stable, limit := r.stable(), keepRemoved
	if c.RemovedBytes() > keepRemovedAlone && r.settings.Alone != nil && r.settings.Alone() {
		limit = keepRemovedAlone
	}
	switch {
	case !r.mode.Replicated():
		stable, limit = collection.SharedSince(at), collection.SharedRemovedBytes
	case r.tierMerges:
		stable, limit = min(stable, collection.SharedSince(at)), max(limit, collection.SharedRemovedBytes)
	}
	c.Purge(stable, limit)
	r.Forget(c.Purged())
}

// storeCollection stores next as the value of rec, and notifies auxiliaries and watchers. Peers
// are sent the delta, or without one the whole collection.
func (r *Region) storeCollection(c *cache.Command, w *write, rec *record, next *collection.Collection, delta *collection.Delta) {
	rec.Value, rec.State = next.Value(), cache.Live
	if next.Len() == 0 {
		rec.State = cache.Tombstone
		rec.purgeAfter = r.clock.Reached(w.now) // its stamp may be older than the change that emptied it
	}
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: c.Key, Stamp: c.Stamp, Caller: c.Caller, More: c.More}
	r.publish(&put, w, rec, delta)
	if rec.State == cache.Live {
		r.commit(&put, w, rec)
		return
	}
	if rec.sharedStamp().IsZero() {
		r.journalDrop(rec.Key)
		r.mem.drop(rec.Key, w.hash)
	} else {
		r.journalWrite(w, rec)
		r.mem.store(*rec, w.hash, w.now)
	}
	r.notifyRemoved(&put, cache.Remove, rec.Key, rec.Stamp, w.live)
}

// cutCollection applies a removal of many keys to a collection that was written after it.
func (r *Region) cutCollection(now int64, key string, removal cache.Stamp) {
	hash := hashOf(key, r.seed)
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	var w write
	w.begin(r, r.horizon(now), key, hash)
	w.now = now
	if w.prev.collection() == nil || !w.prev.shared {
		return
	}
	if collection.LosesLaterChanges(&w.prev.Value, removal) {
		r.resyncDue.Store(true) // another replica may have kept them
	}
	next := w.prev.collection().Cut(removal)
	w.merged = next.Unchanged() // its header has the removal
	rec := record{Element: w.prev.Element}
	rec.Attr = r.validLife(rec.Attr, next)
	r.storeCollection(&cache.Command{Origin: cache.FromSync, Key: key, Stamp: rec.Stamp}, &w, &rec, next, nil)
}

// lifeIsVoid reports whether a lifetime was set for a predecessor of a collection, or taken back.
func lifeIsVoid(a *cache.Attributes, c *collection.Collection) bool {
	return a.LifeFrom > cache.OwnLife && a.LifeFrom <= c.LifeCutoff()
}

// validLife returns the attributes, with the region's lifetime in place of a void one.
func (r *Region) validLife(a *cache.Attributes, c *collection.Collection) *cache.Attributes {
	if lifeIsVoid(a, c) {
		return r.withRegionLife(a)
	}
	return a
}

// purgeCollection frees the tombstones of a collection that is no longer written to.
func (r *Region) purgeCollection(now int64, key string) {
	hash := hashOf(key, r.seed)
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	rec, _ := r.mem.peek(key, hash)
	if rec.collection() == nil || rec.State != cache.Live {
		return
	}
	next := rec.collection().Fork()
	r.purge(next, r.clock.Reached(now))
	rec.Value = next.Value()
	r.mem.store(rec, hash, now)
}
