// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// mergeCollection takes in a peer's put or removal, where that or what is held is a
// collection. If done is false the larger stamp decides, as for any element; the command or w.prev
// may have been changed for that.
func (l *Layer) mergeCollection(c *cache.Command, w *store.Write, d *Decision) (done bool) {
	incoming := l.elementOf(c)
	incoming.Accessed = LastAccessOf(w.Now, c)
	if c.Op == cache.Remove {
		incoming.State = cache.Tombstone
	}
	if outlivesExpiry(&w.Prev.Element, &incoming) && w.LiveShared() {
		l.refusals.stale.Add(1)
		l.resyncDue.Store(true) // the peer lacks the members
		d.set(Ignore, w.Prev.Stamp)
		return true
	}
	if sharesExpiry(&incoming, &w.Prev.Element, w.LogTime) {
		l.refusals.stale.Add(1)
		d.set(Ignore, w.Prev.Stamp)
		return true
	}
	if !store.IsCollection(&c.Value) {
		if replacesCollection(&incoming, &w.Prev) || l.followsEmptied(&incoming, &w.Prev) {
			return false
		}
		d.Flattened = l.flattenForLegacyPeer(&incoming, w)
		if d.Flattened {
			return false
		}
	}
	var current cache.Element // the replicated version; its Attr is nil if there is none
	if !w.Prev.SharedStamp().IsZero() && !outlivesExpiry(&incoming, &w.Prev.Element) {
		current = w.Prev.SharedElement()
	}
	rangeRemoval := l.RemovedUpTo(c.Key, store.TagsOf(c))
	gone, admitted := l.admitCollection(c, w, &current, rangeRemoval)
	if !admitted {
		d.Reply.Gone, d.Counts = gone, true
		return true
	}
	if current.State == cache.Forgotten {
		current = cache.Element{}
	}
	if l.mergeNeedsSync(c, &current) {
		l.resyncDue.Store(true)
	}
	rec, joined, merged := l.joinCollections(w.Now, &current, &incoming)
	next := joined.Cut(rangeRemoval)
	if l.removalNeedsSync(&current, &incoming, next.Cleared()) || l.removalNeedsSync(&incoming, &current, next.Cleared()) {
		l.resyncDue.Store(true)
	}
	if text, ok := survivingString(&current, &incoming, next); ok {
		c.Op = cache.Put
		c.Value = text.Value
		c.Attr = text.Attr
		c.Stamp = text.Stamp
		return false
	}
	rec.Value = next.Value()
	rec.Attr = l.attrs.ValidLife(rec.Attr, next)
	switch {
	case current.Attr == nil && next.Len() == 0 && l.isLate(c):
		l.Forget(c.Stamp.Time)
		d.set(RemoveFromDisks, rec.Stamp)
	case sameCollection(&w.Prev, &rec):
		w.Prev.Value = rec.Value // at most its tombstones are new
		l.table.Store(w.Prev, w.Hash, w.Now)
		d.set(Ignore, rec.Stamp)
	default:
		if next == joined {
			w.Merged = merged
		}
		d.Record = rec
		d.set(StoreCollection, rec.Stamp)
	}
	return true
}

// sameCollection reports whether prev is a live replicated collection with the stamp, the lifetime
// and the members of rec.
func sameCollection(prev, rec *store.Record) bool {
	if prev.Collection() == nil || !prev.Shared || prev.State != cache.Live {
		return false
	}
	return rec.Version() == prev.Version()
}

// mergeNeedsSync reports whether replicas may still differ after a peer's change is merged.
func (l *Layer) mergeNeedsSync(c *cache.Command, current *cache.Element) bool {
	if current.Attr == nil {
		return !c.Replaced.IsZero() // it changes a collection that is not here: a sync brings the rest
	}
	if store.IsCollection(&current.Value) == store.IsCollection(&c.Value) || l.peers.HasLegacy() {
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
func (l *Layer) removalNeedsSync(taken, other *cache.Element, removal cache.Stamp) bool {
	if collection.LosesLaterChanges(&taken.Value, removal) {
		return true
	}
	h, ok := taken.Value.Held.(History)
	return ok && other.Value.Form == cache.FormHash && !removal.Before(h.Born()) && !l.peers.HasLegacy()
}

// replacesCollection reports whether a version that is no collection leaves nothing of the
// collection in prev, so that there is nothing to merge.
func replacesCollection(incoming *cache.Element, prev *store.Record) bool {
	if !prev.Shared {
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
func (l *Layer) followsEmptied(incoming *cache.Element, prev *store.Record) bool {
	return prev.State == cache.Tombstone && prev.Stamp.Before(incoming.Written()) && l.Everywhere(prev.Stamp)
}

// bothHashes reports whether a flat hash meets the collection in prev, and that is a hash too.
func bothHashes(incoming *cache.Element, prev *store.Record) bool {
	return incoming.Value.Form == cache.FormHash && prev.Collection().Kind() == collection.Hash
}

// admitCollection is Admit for a change that counts even if it is older than what is held. cut is
// the newest range tombstone over its key, and gone that of cache.Reply.
func (l *Layer) admitCollection(c *cache.Command, w *store.Write, current *cache.Element, cut cache.Stamp) (gone cache.Stamp, ok bool) {
	followed := Observe(l.clock, w.Now, c)
	switch {
	case !followed:
	case !cut.Before(c.Stamp): // a range tombstone covers it
	case !mergesByMember(current, c) && !current.Written().Before(c.Stamp): // a newer value or removal took all of it
	case l.table.EvictedNewer(c.Key, w.Hash, c.Stamp):
	case l.resurrects(c, current.Attr != nil):
		gone = store.Successor(c.Stamp)
	default:
		return gone, true
	}
	l.refuse(c, w, current.Stamp, followed)
	return gone, false
}

// mergesByMember reports whether a change can alter members of a newer element.
func mergesByMember(current *cache.Element, c *cache.Command) bool {
	if store.IsCollection(&current.Value) {
		return true
	}
	return current.Value.Form == cache.FormHash && collection.KindOf(&c.Value) == collection.Hash
}

// joinCollections merges two versions of which at least one is a collection; current may be zero.
// Against one of another type a version counts as a removal of the key. merged is the delta that
// makes the current collection into next, or nil if there is none.
func (l *Layer) joinCollections(now int64, current, incoming *cache.Element) (rec store.Record, next *collection.Collection, merged *collection.Delta) {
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
		return rec, next.Cut(incoming.Written()), nil
	case next == nil: // the current one is
		rec.Attr = l.attrs.ForCollection(incoming, false)
		next = collection.Empty(kind).Cut(current.Written())
	case expiredBefore(current, delta.Born()):
		rec.Attr = l.attrs.ForCollection(incoming, false)
		next = collection.Empty(kind).Cut(next.Cleared())
	case expiredBefore(incoming, next.Born()):
		rec.Attr = l.attrs.ForCollection(current, false)
		return rec, next, nil
	case current.State != cache.Live && current.Stamp.Before(delta.Born()): // its lifetime ended with its last member
		rec.Attr, merged = l.attrs.ForCollection(incoming, false), delta
	default:
		rec.Attr, merged = l.laterTTL(*current, *incoming), delta
	}
	if !store.IsCollection(&current.Value) {
		merged = nil
	}
	return rec, l.members.Merge(next, delta, l.clock.Reached(now)), merged
}

// winningKind returns the type of the collection among two versions, or that of the newer one if
// both are collections.
func winningKind(current, incoming *cache.Element) collection.Kind {
	if !store.IsCollection(&incoming.Value) {
		return collection.KindOf(&current.Value)
	}
	if store.IsCollection(&current.Value) && incoming.Stamp.Before(current.Stamp) {
		return collection.KindOf(&current.Value)
	}
	return collection.KindOf(&incoming.Value)
}

// expiredBefore reports whether an element had expired when a collection was created under its
// key. That holds by the writer's clock, whatever the time is here.
func expiredBefore(e *cache.Element, born cache.Stamp) bool {
	return e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, born.UnixMilli())
}

// laterTTL returns the attributes of the version with the lifetime that was set last.
func (l *Layer) laterTTL(current, incoming cache.Element) *cache.Attributes {
	current.Attr = l.attrs.ForCollection(&current, false)
	incoming.Attr = l.attrs.ForCollection(&incoming, false)
	if incoming.LaterLife(&current) {
		return incoming.Attr
	}
	return current.Attr
}

// survivingString returns the string among two versions if nothing is left of the collection that it
// replaced. It gets a stamp that beats the collection's everywhere.
func survivingString(current, incoming *cache.Element, merged *collection.Collection) (text cache.Element, ok bool) {
	text, other := *current, incoming
	if store.IsCollection(&current.Value) {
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
		text.Attr, text.Stamp = attr, store.Successor(other.Stamp)
	}
	return text, true
}
