// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A collection may expire on one side of a partition after the other side has prolonged it. The later
// lifetime wins, so the tombstone of that expiry must take no members.
//
// A tombstone has no lifetime on the wire. This one has the time at which the lifetime was set as its
// stamp, and the end of what it removes as Attributes.Written. Only a successor has an even writer,
// which distinguishes it from a removal that a Join has restamped. A node that does not know this rule treats
// it as any other removal.

// ExpiryTombstone returns the stamp and Attributes.Written of the tombstone that an expired element
// leaves.
func (l *Layer) ExpiryTombstone(rec *store.Record) (stamp, written cache.Stamp) {
	end := expiryStamp(rec)
	if !l.mayBeProlonged(rec) {
		return end, rec.Attr.Written
	}
	return store.Successor(cache.Stamp{Time: max(end.Time, rec.LifeTime()), Node: end.Node}), end
}

// mayBeProlonged reports whether an expired element is a collection that a peer's copy may bring back.
// That is not so while a peer may lack a removal, of which no trace would be left.
func (l *Layer) mayBeProlonged(rec *store.Record) bool {
	members := rec.Collection()
	if members == nil || rec.Attr.LifeFrom <= cache.OwnLife || l.peers.HasLegacy() {
		return false
	}
	return members.LastRemoval() <= l.Stable()
}

// isExpiry reports whether an element is the tombstone of a collection that may have been prolonged.
func isExpiry(e *cache.Element) bool {
	if e.State != cache.Tombstone {
		return false
	}
	written := e.Written()
	return written != e.Stamp && written.Node%2 == 0
}

// A History is what a collection and a delta both say about their key.
type History interface {
	Born() cache.Stamp
	LifeCutoff() uint64
}

// expiredAs returns the history of a version of the collection that expired and left a tombstone, or nil
// if e is something else.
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

// outlivesExpiry reports whether a collection has a later lifetime than the one that left a tombstone.
func outlivesExpiry(e, tombstone *cache.Element) bool {
	h := expiredAs(e, tombstone)
	return h != nil && max(e.Attr.LifeFrom, h.LifeCutoff()) > tombstone.Stamp.Time
}

// sharesExpiry reports whether a peer's change of a collection has expired, as the collection has
// here. Merging it would make the tombstone final, though the peer's next change may prolong it.
func sharesExpiry(e, tombstone *cache.Element, now int64) bool {
	if expiredAs(e, tombstone) == nil || outlivesExpiry(e, tombstone) {
		return false
	}
	return e.Attr.Expired(e.Stamp.UnixMilli(), now, now)
}
