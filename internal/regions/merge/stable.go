// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// IsStable reports whether every node that holds the region has received the write with stamp s.
func (l *Layer) IsStable(s cache.Stamp) bool { return s.Time <= l.Stable() }

// isLate reports whether a peer's removal is so old that all known nodes should already have it
// (see Stable). If it deletes nothing here, it is a duplicate and leaves no tombstone. Otherwise
// its writer joined after that time was computed, and other nodes may lack the removal. Its
// tombstone is then kept until every node has all changes up to the time of its arrival.
func (l *Layer) isLate(c *cache.Command) bool {
	return FromPeer(c.Origin) && c.Stamp.Time <= l.Stable()
}

// NoteRemoval requests another sync if a removal that deleted something arrived through a sync
// instead of the log.
func (l *Layer) NoteRemoval(o cache.Origin, found bool) {
	if found && o == cache.FromSync {
		l.resyncDue.Store(true)
	}
}

// ResyncDue reports whether the replicas should be compared, and clears the request. For example, a
// late removal may have deleted an element that this node had sent to peers after they purged the
// tombstone.
func (l *Layer) ResyncDue() bool { return l != nil && l.resyncDue.Load() && l.resyncDue.Swap(false) }

// rangesStableUpTo returns the time (Unix ms) before which range tombstones may be purged because
// all nodes have them, or 0.
func (l *Layer) rangesStableUpTo() int64 {
	if s := l.Stable(); s >= l.ranges.purgeAfter.Load() {
		return cache.Stamp{Time: s}.UnixMilli()
	}
	return 0
}

// Settle purges the tombstones and range tombstones that every node has received, and returns the
// number of key tombstones purged. It is very cheap when there are none.
func (l *Layer) Settle() (n int) {
	s := l.Stable()
	if s == 0 {
		return 0
	}
	n = l.SettleUpTo(s)
	l.expireRanges(l.rangesStableUpTo())
	return n
}

// SettleUpTo purges the key tombstones up to a stamp time, and returns their number.
func (l *Layer) SettleUpTo(stable uint64) (dropped int) {
	if l == nil {
		return 0
	}
	return l.table.Reap(stable, func(rec *store.Record) {
		l.RemoveFromDigest(rec)
		l.Forget(rec.Stamp.Time)
	})
}

// expireRanges drops the range tombstones from before a time (ms).
func (l *Layer) expireRanges(upTo int64) {
	before := l.ranges.count.Load()
	l.ranges.expire(upTo, l.digest)
	if l.ranges.count.Load() < before {
		l.Forget(l.Stable())
	}
}

// NoteEvicted records the eviction of an element or tombstone, by raising the times that Evicted,
// Forgot and Unseen report. It returns true if some node may lack the version. The table then keeps
// a marker with its stamp, so that an older version is not accepted in its place.
func (l *Layer) NoteEvicted(rec *store.Record) (leavesMarker bool) {
	s := rec.SharedStamp()
	if s.IsZero() {
		return false
	}
	if rec.State == cache.Live {
		l.NoteMissing(s)
		l.NoteUnequalEviction()
	}
	// Treat an evicted value like a purged tombstone, because the version that it replaced may
	// still be on another node's disk.
	l.Forget(s.Time)
	if l.IsStable(s) {
		return false
	}
	l.unseen.Raise(s.Time)
	if rec.SharedElement().State == cache.Tombstone {
		l.evictedRemoval.Raise(s.Time)
	}
	return rec.Shared
}

// NoteUnequalEviction records that one replica may have evicted what another keeps; see
// HasSpaceAfterEviction.
func (l *Layer) NoteUnequalEviction() {
	if !l.evictedShared.Load() { // Loading first avoids a write to a contended cache line.
		l.evictedShared.Store(true)
	}
}

// RequestResync makes ResyncDue true.
func (l *Layer) RequestResync() { l.resyncDue.Store(true) }

// resurrects reports whether a peer is sending an element that was removed here, and whose
// tombstone was evicted while a node was unreachable. The evidence is that this node once received
// the element and now has no entry for it. The peer is then sent a tombstone with the next larger
// stamp, which deletes only that version.
func (l *Layer) resurrects(c *cache.Command, found bool) bool {
	at := l.evictedRemoval.Load()
	if found || !FromPeer(c.Origin) {
		return false
	}
	if c.Stamp.Time > at || at <= l.Stable() {
		return false
	}
	return l.peers.HasReceived == nil || l.peers.HasReceived(c.Stamp)
}

// HasSpaceAfterEviction reports whether a bounded region has evicted replicated elements and now
// has free capacity again. It returns true only once per such event. The caller should then compare
// the replicas: a peer that received a removal earlier may not have had to evict, and still holds
// those elements.
func (l *Layer) HasSpaceAfterEviction() bool {
	return l != nil && l.evictedShared.Load() && !l.table.WouldEvict(0) && l.evictedShared.Swap(false)
}
