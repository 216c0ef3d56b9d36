// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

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
