// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/store/collection"
)

// mergeCollection takes in a put or a removal with a foreign stamp, where that or what is held is a
// collection. If done is false the larger stamp decides, as for any element; the command or w.prev
// may have been changed for that.
func (r *Region) mergeCollection(c *cache.Command, w *write) (rep cache.Reply, done bool) {
	if !r.mode.Replicated() || !fromPeer(c.Origin) {
		return r.loadCollection(c, w)
	}
	incoming := r.elementOf(c)
	incoming.Accessed = lastAccessOf(w.now, c)
	if c.Op == cache.Remove {
		incoming.State = cache.Tombstone
	}
	if outlivesExpiry(&w.prev.Element, &incoming) && w.liveShared() {
		r.count.stale.Add(1)
		r.resyncDue.Store(true) // the peer lacks the members
		return cache.Reply{Stamp: w.prev.Stamp}, true
	}
	if sharesExpiry(&incoming, &w.prev.Element, w.logTime) {
		r.count.stale.Add(1)
		return cache.Reply{Stamp: w.prev.Stamp}, true
	}
	if !isCollection(&c.Value) {
		if replacesCollection(&incoming, &w.prev) || r.followsEmptied(&incoming, &w.prev) {
			return rep, false
		}
		flattened := r.flattenForLegacyPeer(&incoming, w)
		if flattened {
			return rep, false
		}
	}
	var current cache.Element // the replicated version; its Attr is nil if there is none
	if !w.prev.sharedStamp().IsZero() && !outlivesExpiry(&incoming, &w.prev.Element) {
		current = w.prev.sharedElement()
	}
	rangeRemoval := r.ranges.newestOver(c.Key, tagsOf(c))
	rep, admitted := r.admitCollection(c, w, &current, rangeRemoval)
	if !admitted {
		return rep, true
	}
	if current.State == cache.Forgotten {
		current = cache.Element{}
	}
	if r.mergeNeedsSync(c, &current) {
		r.resyncDue.Store(true)
	}
	rec, joined, merged := r.joinCollections(w.now, &current, &incoming)
	next := joined.Cut(rangeRemoval)
	if r.removalNeedsSync(&current, &incoming, next.Cleared()) || r.removalNeedsSync(&incoming, &current, next.Cleared()) {
		r.resyncDue.Store(true)
	}
	if text, ok := survivor(&current, &incoming, next); ok {
		c.Op = cache.Put
		c.Value = text.Value
		c.Attr = text.Attr
		c.Stamp = text.Stamp
		return rep, false
	}
	rec.Value = next.Value()
	rec.Attr = r.validLife(rec.Attr, next)
	switch {
	case current.Attr == nil && next.Len() == 0 && r.isLate(c):
		r.sendLateRemoval(cache.Remove, c.Key, c.Stamp)
	case sameCollection(&w.prev, &rec):
		w.prev.Value = rec.Value // at most its tombstones are new
		r.mem.store(w.prev, w.hash, w.now)
	default:
		if next == joined {
			w.merged = merged
		}
		r.storeCollection(c, w, &rec, next, nil)
	}
	return cache.Reply{Stamp: rec.Stamp}, true
}

// sameCollection reports whether prev is a live replicated collection with the stamp, the lifetime
// and the members of rec.
func sameCollection(prev, rec *record) bool {
	if prev.collection() == nil || !prev.shared || prev.State != cache.Live {
		return false
	}
	return rec.Version() == prev.Version()
}

// mergeNeedsSync reports whether replicas may still differ after a peer's change is merged.
func (r *Region) mergeNeedsSync(c *cache.Command, current *cache.Element) bool {
	if current.Attr == nil {
		return !c.Replaced.IsZero() // it changes a collection that is not here: a sync brings the rest
	}
	if isCollection(&current.Value) == isCollection(&c.Value) || r.hasLegacyPeer() {
		return false
	}
	if c.Origin == cache.FromSync {
		return true // it may have gone one way only, and the peer lacks the result of this merge
	}
	// A flat hash becomes a collection here. Its writer may never get the change that makes it one there.
	return c.Value.Form == cache.FormHash && current.State == cache.Tombstone
}

// removalNeedsSync reports whether replicas may differ because a removal of the key has taken one of two
// merged versions. Another replica may have kept its later changes, or may keep the other version flat.
func (r *Region) removalNeedsSync(taken, other *cache.Element, removal cache.Stamp) bool {
	if collection.LosesLaterChanges(&taken.Value, removal) {
		return true
	}
	h, ok := taken.Value.Held.(history)
	return ok && other.Value.Form == cache.FormHash && !removal.Before(h.Born()) && !r.hasLegacyPeer()
}

// loadCollection is mergeCollection where whole values replace each other: for a copy from a disk
// or a remote tier, and in a region that is not replicated.
func (r *Region) loadCollection(c *cache.Command, w *write) (rep cache.Reply, done bool) {
	delta, ok := c.Value.Held.(*collection.Delta)
	if !ok {
		return rep, false
	}
	fate := r.admit(w.now, c, &w.prev)
	if fate != keep {
		return cache.Reply{Stamp: w.prev.Stamp}, true
	}
	next := collection.Empty(delta.Kind())
	if c.Replaced.IsZero() { // else it is a part, from a peer that replicates the region: it invalidates
		next = r.mergeDelta(next, delta, c.Stamp.Time)
		next = next.Cut(r.ranges.newestOver(c.Key, tagsOf(c)))
	}
	rec := record{Element: cache.Element{Key: c.Key, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: w.now}}
	if r.mode.Replicated() {
		rec.Accessed = lastAccessOf(w.now, c)
	}
	rec.Attr = r.collectionAttr(&rec.Element, false)
	r.storeCollection(c, w, &rec, next, nil)
	return cache.Reply{Stamp: c.Stamp}, true
}

// replacesCollection reports whether a version that is no collection leaves nothing of the
// collection in prev, so that there is nothing to merge.
func replacesCollection(incoming *cache.Element, prev *record) bool {
	if !prev.shared {
		return true // a local value gives way to a replicated one
	}
	if bothHashes(incoming, prev) {
		return false
	}
	written := incoming.Written()
	if written == prev.Stamp {
		return prev.State != cache.Live
	}
	return prev.Stamp.Before(written)
}

// followsEmptied reports whether a version comes after an emptied collection that all nodes have had. Its
// writer may have purged that, and keeps a new hash in flat form.
func (r *Region) followsEmptied(incoming *cache.Element, prev *record) bool {
	return prev.State == cache.Tombstone && prev.Stamp.Before(incoming.Written()) && r.Everywhere(prev.Stamp)
}

// bothHashes reports whether a flat hash meets the collection in prev, and that is a hash too.
func bothHashes(incoming *cache.Element, prev *record) bool {
	return incoming.Value.Form == cache.FormHash && prev.collection().Kind() == collection.Hash
}

// flattenForLegacyPeer stores the held hash in flat form if a flat one arrives while a member knows
// no other, so that all nodes join the same two versions. It reports whether it has.
func (r *Region) flattenForLegacyPeer(incoming *cache.Element, w *write) bool {
	if !bothHashes(incoming, &w.prev) || !r.hasLegacyPeer() {
		return false
	}
	flat, ok := collection.Flatten(w.prev.Element)
	if !ok {
		return false
	}
	rec := w.prev
	rec.Element = flat
	r.clock.Observe(w.now, rec.Stamp)
	r.updateDigest(&w.prev, &rec)
	r.journalStore(&rec)
	r.mem.store(rec, w.hash, w.now)
	w.prev = rec
	return true
}

// admitCollection is admit for a change that counts even if it is older than what is held. cut is
// the newest range tombstone over its key.
func (r *Region) admitCollection(c *cache.Command, w *write, current *cache.Element, cut cache.Stamp) (rep cache.Reply, ok bool) {
	followed := r.observe(w.now, c)
	switch {
	case !followed:
		r.count.skewed.Add(1)
	case !cut.Before(c.Stamp): // a range tombstone covers it
	case !mergesByMember(current, c) && !current.Written().Before(c.Stamp): // a newer value or removal took all of it
	case r.mem.evictedNewer(c.Key, w.hash, c.Stamp):
	case r.resurrects(c, current.Attr != nil):
		rep.Gone = successor(c.Stamp)
	default:
		return rep, true
	}
	r.count.stale.Add(1)
	r.recordRefusal(w.now, c, current.Stamp, followed)
	return rep, false
}

// mergesByMember reports whether a change can alter members of a newer element.
func mergesByMember(current *cache.Element, c *cache.Command) bool {
	if isCollection(&current.Value) {
		return true
	}
	return current.Value.Form == cache.FormHash && collection.KindOf(&c.Value) == collection.Hash
}

// joinCollections merges two versions of which at least one is a collection; current may be zero.
// Against one of another type a version counts as a removal of the key. merged is the delta that
// makes the current collection into next, or nil if there is none.
func (r *Region) joinCollections(now int64, current, incoming *cache.Element) (rec record, next *collection.Collection, merged *collection.Delta) {
	rec.Element = cache.Element{Key: incoming.Key, Stamp: incoming.Stamp, Accessed: max(current.Accessed, incoming.Accessed)}
	if incoming.Stamp.Before(current.Stamp) {
		rec.Stamp = current.Stamp
	}
	kind := winningKind(current, incoming)
	// A flat hash that does not decode counts as a removal, too.
	var delta *collection.Delta
	if collection.KindOf(&incoming.Value) == kind {
		delta, _ = collection.DeltaOf(incoming.Value, incoming.Stamp)
	}
	if collection.KindOf(&current.Value) == kind {
		next, _ = collection.Of(current.Value, current.Stamp)
	}
	switch {
	case delta == nil: // the incoming version is a removal
		rec.Attr = current.Attr
		if mutant.Off(mutant.KeyRemovalCutsOlderMembers) {
			return rec, next, nil
		}
		return rec, next.Cut(incoming.Written()), nil
	case next == nil: // the current one is
		rec.Attr = r.collectionAttr(incoming, false)
		next = collection.Empty(kind).Cut(current.Written())
	case endedBefore(current, delta.Born()):
		rec.Attr = r.collectionAttr(incoming, false)
		next = collection.Empty(kind).Cut(next.Cleared())
	case endedBefore(incoming, next.Born()):
		rec.Attr = r.collectionAttr(current, false)
		return rec, next, nil
	case current.State != cache.Live && current.Stamp.Before(delta.Born()): // its lifetime ended with its last member
		rec.Attr, merged = r.collectionAttr(incoming, false), delta
	default:
		rec.Attr, merged = r.laterLife(*current, *incoming), delta
	}
	if !isCollection(&current.Value) {
		merged = nil
	}
	return rec, r.mergeDelta(next, delta, r.clock.Reached(now)), merged
}

// winningKind returns the type of the collection among two versions, or that of the newer one if
// both are collections.
func winningKind(current, incoming *cache.Element) collection.Kind {
	if !isCollection(&incoming.Value) {
		return collection.KindOf(&current.Value)
	}
	if isCollection(&current.Value) && incoming.Stamp.Before(current.Stamp) {
		return collection.KindOf(&current.Value)
	}
	return collection.KindOf(&incoming.Value)
}

// endedBefore reports whether an element had expired when a collection was created under its
// key. That holds by the writer's clock, whatever the time is here.
func endedBefore(e *cache.Element, born cache.Stamp) bool {
	return e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, born.UnixMilli())
}

// laterLife returns the attributes of the version with the lifetime that was set last.
func (r *Region) laterLife(current, incoming cache.Element) *cache.Attributes {
	current.Attr = r.collectionAttr(&current, false)
	incoming.Attr = r.collectionAttr(&incoming, false)
	if incoming.LaterLife(&current) {
		return incoming.Attr
	}
	return current.Attr
}

// survivor returns the string among two versions if nothing is left of the collection that it
// replaced. It gets a stamp that beats the collection's everywhere.
func survivor(current, incoming *cache.Element, merged *collection.Collection) (text cache.Element, ok bool) {
	text, other := *current, incoming
	if isCollection(&current.Value) {
		text, other = *incoming, current
	}
	if merged.Len() > 0 {
		return text, false
	}
	isString := text.Attr != nil && text.State == cache.Live && collection.KindOf(&text.Value) == collection.None
	if !isString {
		return text, false
	}
	if merged.Cleared() != text.Written() {
		return text, false // a later removal or replacement took the string, too
	}
	if !other.Stamp.Before(text.Stamp) {
		attr := text.Attr.WithLife(&text)
		attr.Written = text.Written()
		text.Attr, text.Stamp = attr, successor(other.Stamp)
	}
	return text, true
}
