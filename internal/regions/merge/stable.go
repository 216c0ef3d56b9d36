// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// Everywhere reports whether every node that holds the region has had what was
// written with a stamp.
func (l *Layer) Everywhere(s cache.Stamp) bool { return s.Time <= l.Stable() }

// isLate reports whether a peer's removal is at or below the stable time, so that all known nodes
// should have it. If it deletes nothing here it is a duplicate and leaves no tombstone. Otherwise
// its writer had not joined when the stable time was computed, and its tombstone is kept until the
// present is stable.
func (l *Layer) isLate(c *cache.Command) bool {
	return FromPeer(c.Origin) && c.Stamp.Time <= l.Stable()
}

// NoteRemoval notes a removal that a sync brought, not the log, and that found something.
func (l *Layer) NoteRemoval(o cache.Origin, found bool) {
	if found && o == cache.FromSync {
		l.resyncDue.Store(true)
	}
}

// ResyncDue reports, once, whether replicas have to be compared: for example, a late removal has
// deleted an element that this node may have sent to peers after they purged the tombstone.
func (l *Layer) ResyncDue() bool { return l != nil && l.resyncDue.Load() && l.resyncDue.Swap(false) }

// rangesStableUpTo returns the time (ms) before which all nodes have the range tombstones, or 0.
func (l *Layer) rangesStableUpTo() int64 {
	if s := l.Stable(); s >= l.ranges.purgeAfter.Load() {
		return cache.Stamp{Time: s}.UnixMilli()
	}
	return 0
}

// Settle drops the tombstones and range tombstones that every node has by now, and
// returns how many. It costs next to nothing where there are none.
func (l *Layer) Settle() (n int) {
	s := l.Stable()
	if s == 0 {
		return 0
	}
	n = l.SettleUpTo(s)
	l.expireRanges(l.rangesStableUpTo())
	return n
}

// SettleUpTo drops the tombstones of keys up to a time.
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

// NoteEvicted records what a bound has pushed out: the stamp of the newest version that some node may
// lack, and of the newest such removal. It returns the result of store.Hooks.Evicted.
func (l *Layer) NoteEvicted(rec *store.Record) (leavesMarker bool) {
	s := rec.SharedStamp()
	if s.IsZero() {
		return false
	}
	if rec.State == cache.Live {
		l.NoteMissing(s)
		l.NoteUnequalEviction()
	}
	l.Forget(s.Time) // of a value, too: what it replaced may be on a disk elsewhere
	if l.Everywhere(s) {
		return false
	}
	l.unseen.Raise(s.Time)
	if rec.SharedElement().State == cache.Tombstone {
		l.evictedRemoval.Raise(s.Time)
	}
	return rec.Shared
}

// NoteUnequalEviction records that one replica may have evicted what another keeps; see Lacks.
func (l *Layer) NoteUnequalEviction() {
	if !l.evictedShared.Load() { // the load keeps the cache line shared
		l.evictedShared.Store(true)
	}
}

// RequestResync makes ResyncDue true.
func (l *Layer) RequestResync() { l.resyncDue.Store(true) }

// resurrects reports whether a peer sends an element that was removed here, with a tombstone that was
// evicted while a node was unreachable. That is so if this node once had the element and has no
// trace of it. The peer then gets a tombstone with the next larger stamp, which deletes no other
// version.
func (l *Layer) resurrects(c *cache.Command, found bool) bool {
	at := l.evictedRemoval.Load()
	if found || !FromPeer(c.Origin) {
		return false
	}
	if c.Stamp.Time > at || at <= l.Stable() {
		return false
	}
	return l.peers.Had == nil || l.peers.Had(c.Stamp)
}

// Lacks reports, once, whether a bounded replicated region has evicted and has room again. A peer
// that received a removal earlier may not have evicted, so the caller compares the replicas.
func (l *Layer) Lacks() bool {
	return l != nil && l.evictedShared.Load() && !l.table.WouldEvict(0) && l.evictedShared.Swap(false)
}
