// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// mergeCollection merges a peer's put or removal when the incoming or the stored value is a
// collection. If done is false, the caller must decide by stamp as for any other element; c or
// w.Prev may have been adjusted for that.
func (l *Layer) mergeCollection(c *cache.Command, w *store.Write, d *Decision) (done bool) {
	incoming := l.elementOf(c)
	incoming.Accessed = LastAccessOf(w.Now, c)
	if c.Op == cache.Remove {
		incoming.State = cache.Tombstone
	}
	// If the collection expired on the peer but its TTL was extended here, ignore the peer's
	// tombstone.
	if outlivesExpiry(&w.Prev.Element, &incoming) && w.LiveShared() {
		l.refusals.stale.Add(1)
		l.resyncDue.Store(true) // The peer has dropped the members and needs them again.
		d.set(Ignore, w.Prev.Stamp)
		return true
	}
	if sharesExpiry(&incoming, &w.Prev.Element, w.Now) {
		l.refusals.stale.Add(1)
		d.set(Ignore, w.Prev.Stamp)
		return true
	}
	// A value that is not a collection needs no merge by member if it simply replaces the
	// collection.
	if !store.IsCollection(&c.Value) && (replacesCollection(&incoming, &w.Prev) || l.followsEmptied(&incoming, &w.Prev)) {
		return false
	}
	var current cache.Element // the version shared with peers; Attr is nil if there is none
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
	// Merge the members, and drop those that a range tombstone covers.
	rec, joined, merged := l.joinCollections(w.Now, &current, &incoming)
	next := joined.Cut(rangeRemoval)
	if l.removalNeedsSync(&current, &incoming, next.Cleared()) || l.removalNeedsSync(&incoming, &current, next.Cleared()) {
		l.resyncDue.Store(true)
	}
	// If a string has replaced every member, let the caller store the string instead.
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
		// Every node should already have this removal, and it deletes nothing here. It is a
		// duplicate, so it leaves no tombstone.
		l.Forget(c.Stamp.Time)
		d.set(RemoveFromDisks, rec.Stamp)
	case sameCollection(&w.Prev, &rec):
		w.Prev.Value = rec.Value // Only the tombstones of members can have changed.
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

// sameCollection reports whether prev is a live replicated collection with the same stamp, TTL and
// members as rec.
func sameCollection(prev, rec *store.Record) bool {
	if prev.Collection() == nil || !prev.Shared || prev.State != cache.Live {
		return false
	}
	return rec.Version() == prev.Version()
}

// mergeNeedsSync reports whether replicas may still differ after a peer's change is merged.
func (l *Layer) mergeNeedsSync(c *cache.Command, current *cache.Element) bool {
	if current.Attr == nil {
		// A partial change to a collection that is missing here needs a sync to fetch the rest.
		return !c.Replaced.IsZero()
	}
	if store.IsCollection(&current.Value) == store.IsCollection(&c.Value) {
		return false
	}
	if c.Origin == cache.FromSync {
		// The sync may have been one-way, in which case the peer lacks the result of this merge.
		return true
	}
	// Here the peer's flat hash (a single encoded string) meets an emptied collection, and becomes
	// a collection. The peer may never receive that emptied collection, and would then keep the
	// flat form.
	return c.Value.Form == cache.FormHash && current.State == cache.Tombstone
}

// removalNeedsSync reports whether replicas may differ after a merge of two versions, because a
// removal of the key has deleted one of them (deleted). Another replica may have kept the changes
// to that version that are newer than the removal. Or it may still store the surviving version as a
// flat hash (a single encoded string), which this node has converted to a collection.
func (l *Layer) removalNeedsSync(deleted, surviving *cache.Element, removal cache.Stamp) bool {
	if collection.LosesLaterChanges(&deleted.Value, removal) {
		return true
	}
	h, ok := deleted.Value.Held.(History)
	return ok && surviving.Value.Form == cache.FormHash && !removal.Before(h.Born())
}

// replacesCollection reports whether incoming, which is not a collection, completely replaces the
// collection in prev, so that there is nothing to merge.
func replacesCollection(incoming *cache.Element, prev *store.Record) bool {
	if !prev.Shared {
		return true // A replicated value always replaces a local one.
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

// followsEmptied reports whether incoming was written after prev, an emptied collection that all
// nodes have received. The writer may already have purged that tombstone, and then encodes a new
// hash as a single string.
func (l *Layer) followsEmptied(incoming *cache.Element, prev *store.Record) bool {
	return prev.State == cache.Tombstone && prev.Stamp.Before(incoming.Written()) && l.IsStable(prev.Stamp)
}

// bothHashes reports whether incoming is a hash encoded as a single string, and the collection in
// prev is also a hash.
func bothHashes(incoming *cache.Element, prev *store.Record) bool {
	return incoming.Value.Form == cache.FormHash && prev.Collection().Kind() == collection.Hash
}

// admitCollection reports whether a peer's change should be merged. Unlike Admit, it can accept a
// change that is older than the stored version. cut is the stamp of the newest range tombstone over
// the key. If the change would bring back a removed element, gone is the stamp of the tombstone to
// send to the peer.
func (l *Layer) admitCollection(c *cache.Command, w *store.Write, current *cache.Element, cut cache.Stamp) (gone cache.Stamp, ok bool) {
	followed := Observe(l.clock, w.Now, c)
	switch {
	case !followed:
	case !cut.Before(c.Stamp): // A range tombstone covers the change.
	// A newer value or removal supersedes the whole change.
	case !mergesByMember(current, c) && !current.Written().Before(c.Stamp):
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

// joinCollections merges two versions, at least one of which is a collection; current may be zero.
// If their types differ, the version whose type loses acts as a removal of the key. merged is the
// delta that turns the current collection into next, or nil if there is no such delta.
func (l *Layer) joinCollections(now int64, current, incoming *cache.Element) (rec store.Record, next *collection.Collection, merged *collection.Delta) {
	rec.Element = cache.Element{Key: incoming.Key, Stamp: incoming.Stamp, Accessed: max(current.Accessed, incoming.Accessed)}
	if incoming.Stamp.Before(current.Stamp) {
		rec.Stamp = current.Stamp
	}
	kind := winningKind(current, incoming)
	// Decode each version that has the winning type. A hash that cannot be decoded acts as a
	// removal, like a version of the losing type.
	var delta *collection.Delta
	if collection.KindOf(&incoming.Value) == kind {
		delta, _ = collection.DeltaOf(incoming.Value, incoming.Stamp)
	}
	if collection.KindOf(&current.Value) == kind {
		next, _ = collection.Of(current.Value, current.Stamp)
	}
	switch {
	case delta == nil: // The incoming version acts as a removal.
		rec.Attr = current.Attr
		return rec, next.Cut(incoming.Written()), nil
	case next == nil: // The current version acts as a removal.
		rec.Attr = l.attrs.ForCollection(incoming, false)
		next = collection.Empty(kind).Cut(current.Written())
	case expiredBefore(current, delta.Born()):
		rec.Attr = l.attrs.ForCollection(incoming, false)
		next = collection.Empty(kind).Cut(next.Cleared())
	case expiredBefore(incoming, next.Born()):
		rec.Attr = l.attrs.ForCollection(current, false)
		return rec, next, nil
	// The collection was emptied and then created again, so its old TTL no longer applies.
	case current.State != cache.Live && current.Stamp.Before(delta.Born()):
		rec.Attr, merged = l.attrs.ForCollection(incoming, false), delta
	default:
		rec.Attr, merged = l.laterTTL(*current, *incoming), delta
	}
	if !store.IsCollection(&current.Value) {
		merged = nil
	}
	return rec, l.members.Merge(next, delta, l.clock.Reached(now)), merged
}

// winningKind returns the collection type that results from merging two versions. If only one
// version is a collection, its type wins. If both are, the newer version's type wins.
func winningKind(current, incoming *cache.Element) collection.Kind {
	if !store.IsCollection(&incoming.Value) {
		return collection.KindOf(&current.Value)
	}
	if store.IsCollection(&current.Value) && incoming.Stamp.Before(current.Stamp) {
		return collection.KindOf(&current.Value)
	}
	return collection.KindOf(&incoming.Value)
}

// expiredBefore reports whether e had already expired when a new collection was created under its
// key at stamp born. It uses the creator's clock, not the local time.
func expiredBefore(e *cache.Element, born cache.Stamp) bool {
	return e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, born.UnixMilli())
}

// laterTTL returns the attributes of whichever version had its TTL set later.
func (l *Layer) laterTTL(current, incoming cache.Element) *cache.Attributes {
	current.Attr = l.attrs.ForCollection(&current, false)
	incoming.Attr = l.attrs.ForCollection(&incoming, false)
	if incoming.LaterLife(&current) {
		return incoming.Attr
	}
	return current.Attr
}

// survivingString checks whether the merge of a string and a collection results in the string. It
// does if the string replaced the collection, and the merged collection has no members left. If
// necessary, the returned string gets a new stamp that wins against the collection on every node.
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
		return text, false // A later removal or replacement deleted the string too.
	}
	if !other.Stamp.Before(text.Stamp) {
		attr := text.Attr.WithLife(&text)
		attr.Written = text.Written()
		text.Attr, text.Stamp = attr, store.Successor(other.Stamp)
	}
	return text, true
}

// A collection or flat hash can expire on one side of a partition after the other side has extended its TTL. The
// later TTL wins, so the tombstone of that expiry must not delete the other side's members.
//
// Tombstones carry no TTL on the wire. An expiry tombstone therefore uses the time at which the TTL
// was set as its stamp, and stores the newest version that it removes in Attributes.Written. That
// Written stamp comes from store.Successor and has an even node ID, which no real node has. This
// distinguishes the tombstone from a removal that a Join has restamped. Nodes that do not know this
// rule treat it as an ordinary removal.

// ExpiryTombstone returns the stamp and Attributes.Written of the tombstone that an expired element
// leaves.
func (l *Layer) ExpiryTombstone(rec *store.Record) (stamp, written cache.Stamp) {
	end := expiryStamp(rec)
	if !l.mayBeProlonged(rec) {
		return end, rec.Attr.Written
	}
	return store.Successor(cache.Stamp{Time: max(end.Time, rec.LifeTime()), Node: end.Node}), end
}

// mayBeProlonged reports whether an expired element is a collection or flat hash whose TTL a peer may have
// extended, so that the peer's copy may replace the tombstone. It returns false while a peer may
// lack the removal of a member. The expiry erases the record of that removal, so the peer's copy
// would bring the member back.
func (l *Layer) mayBeProlonged(rec *store.Record) bool {
	if rec.Attr.LifeFrom <= cache.OwnLife {
		return false
	}
	if members := rec.Collection(); members != nil {
		return members.LastRemoval() <= l.Stable()
	}
	return rec.Value.Form == cache.FormHash && l.hasOnlyStableRemovals(rec)
}

// hasOnlyStableRemovals reports whether every peer has the removals that a flat hash records.
func (l *Layer) hasOnlyStableRemovals(rec *store.Record) bool {
	h, err := fields.Decode(rec.Value.Bytes, rec.Stamp)
	if err != nil {
		return false
	}
	floor, versions := h.Versions()
	isUnstable := func(v fields.Version) bool { return v.Removed && v.Stamp.Time > l.Stable() }
	return floor.Time <= l.Stable() && !slices.ContainsFunc(versions, isUnstable)
}

// hashOutlivesExpiry reports whether e is a flat hash that survives an expiry elsewhere: its TTL was
// set later than the TTL that expired and left the given tombstone.
func hashOutlivesExpiry(e, tombstone *cache.Element) bool {
	return e.State == cache.Live && e.Value.Form == cache.FormHash && isExpiry(tombstone) && e.Attr.LifeFrom > tombstone.Stamp.Time
}

// isExpiry reports whether e is the tombstone of an expired collection whose TTL a peer may have
// extended.
func isExpiry(e *cache.Element) bool {
	if e.State != cache.Tombstone {
		return false
	}
	written := e.Written()
	return written != e.Stamp && written.Node%2 == 0
}

// A History is implemented by both collections and deltas. It reports when the collection was
// created, and up to which time its TTLs are void.
type History interface {
	Born() cache.Stamp
	LifeCutoff() uint64
}

// expiredAs returns the History of e if e is a live version of the collection that the given
// tombstone marks as expired. Otherwise it returns nil.
func expiredAs(e, tombstone *cache.Element) History {
	if e.State != cache.Live || !isExpiry(tombstone) || collection.KindOf(&e.Value) == collection.None {
		return nil
	}
	h, ok := e.Value.Held.(History)
	if !ok || tombstone.Written().Before(h.Born()) {
		return nil
	}
	return h
}

// outlivesExpiry reports whether the collection e survives an expiry elsewhere: its TTL was set
// later than the TTL that expired and left the given tombstone.
func outlivesExpiry(e, tombstone *cache.Element) bool {
	h := expiredAs(e, tombstone)
	return h != nil && max(e.Attr.LifeFrom, h.LifeCutoff()) > tombstone.Stamp.Time
}

// sharesExpiry reports whether e, a peer's change to a collection that has expired here, has
// expired as well. Such a change must be ignored. Merging it would turn the expiry into an ordinary
// removal, which a later extension of the TTL by the peer could no longer undo.
func sharesExpiry(e, tombstone *cache.Element, now int64) bool {
	if expiredAs(e, tombstone) == nil || outlivesExpiry(e, tombstone) {
		return false
	}
	return e.Attr.Expired(e.Stamp.UnixMilli(), now, now)
}

// Members applies deltas to collections. It keeps the tombstones of removed members for as long as
// a Layer or a tier may still merge another copy of the collection.
type Members struct {
	Layer      *Layer // may be nil
	TierMerges bool
}

// These constants limit the bytes of member tombstones that a collection keeps while some node may
// lack them. keepRemoved is enough for about 80,000 tombstones. keepRemovedAlone applies to a node
// without known peers, which needs tombstones only for a peer that is about to connect.
const (
	keepRemoved      = 4 << 20
	keepRemovedAlone = 4 << 10
)

// Merge returns a copy of a collection with the delta d applied and old member tombstones purged.
// The last argument is the clock's stamp time when the delta arrived.
func (m *Members) Merge(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	next := onto.Fork()
	m.Apply(next, d, at)
	return next
}

// Apply applies a delta to c in place, after purging old member tombstones. at is the clock's stamp
// time when the delta arrived.
func (m *Members) Apply(c *collection.Collection, d *collection.Delta, at uint64) {
	if !m.KeepsRemoved() {
		c.Apply(d, 0)
		return
	}
	if m.Layer != nil && d.Removes() {
		m.Layer.memberRemoved.Raise(at)
	}
	m.Purge(c, at)
	c.Apply(d, at)
}

// KeepsRemoved reports whether removed members need tombstones, because collections are merged with
// the copies of other nodes or a tier.
func (m *Members) KeepsRemoved() bool { return m.Layer != nil || m.TierMerges }

// Purge drops the member tombstones that all nodes have received or that exceed the size limit. at
// is the clock's current stamp time.
func (m *Members) Purge(c *collection.Collection, at uint64) {
	if c.RemovedBytes() == 0 {
		return
	}
	stable, limit := m.Layer.Stable(), keepRemoved
	if m.Layer != nil && c.RemovedBytes() > keepRemovedAlone && m.Layer.peers.alone() {
		limit = keepRemovedAlone
	}
	switch {
	case m.Layer == nil:
		stable, limit = collection.SharedSince(at), collection.SharedRemovedBytes
	case m.TierMerges:
		stable, limit = min(stable, collection.SharedSince(at)), max(limit, collection.SharedRemovedBytes)
	}
	c.Purge(stable, limit)
	m.Layer.Forget(c.Purged())
}
