// SPDX-License-Identifier: Apache-2.0

package region

import (
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
)

// Everywhere reports whether every node that holds the region has had what was
// written with a stamp.
func (r *Region) Everywhere(s cache.Stamp) bool { return s.Time <= r.stable() }

// isLate reports whether a peer's removal is at or below the stable time, so that all known members
// should have it. If it deletes nothing here it is a duplicate and leaves no tombstone. Otherwise
// its writer had not joined when the stable time was computed, and its tombstone is kept until the
// present is stable.
func (r *Region) isLate(c *cache.Command) bool {
	return fromPeer(c.Origin) && c.Stamp.Time <= r.stable()
}

// noteLateRemoval notes a removal that a sync brought, not the log, and that found something.
func (r *Region) noteLateRemoval(o cache.Origin, found bool) {
	if found && o == cache.FromSync {
		r.resyncDue.Store(true)
	}
}

// ResyncDue reports, once, whether replicas have to be compared: for example, a late removal has
// deleted an element that this node may have sent to peers after they purged the tombstone.
func (r *Region) ResyncDue() bool { return r.resyncDue.Load() && r.resyncDue.Swap(false) }

// rangesStableUpTo returns the time (ms) before which all nodes have the range tombstones, or 0.
func (r *Region) rangesStableUpTo() int64 {
	if s := r.stable(); s >= r.ranges.purgeAfter.Load() {
		return cache.Stamp{Time: s}.UnixMilli()
	}
	return 0
}

// Settle drops the tombstones and range tombstones that every node has by now, and
// returns how many. It costs next to nothing where there are none.
func (r *Region) Settle() (n int) {
	s := r.stable()
	if s == 0 {
		return 0
	}
	n = r.settleUpTo(s)
	r.expireRanges(r.rangesStableUpTo())
	return n
}

func (r *Region) settleUpTo(stable uint64) (dropped int) {
	return r.mem.reap(stable, func(rec *record) {
		r.removeFromDigest(rec)
		r.Forget(rec.Stamp.Time)
	})
}

// expireRanges drops the range tombstones from before a time (ms).
func (r *Region) expireRanges(upTo int64) {
	before := r.ranges.count.Load()
	r.ranges.expire(upTo, r.digest)
	if r.ranges.count.Load() < before {
		r.Forget(r.stable())
	}
}

// recordEvicted notes what a bound pushed out: the stamp of the newest version
// that some member may lack, and of the newest such removal.
func (r *Region) recordEvicted(rec *record) {
	s := rec.sharedStamp()
	if !r.mode.Replicated() || s.IsZero() {
		return
	}
	if rec.State == cache.Live {
		storeMax(&r.evicted, s.Time)
	}
	r.Forget(s.Time) // of a value, too: what it replaced may be on a disk elsewhere
	if s.Time <= r.stable() {
		return
	}
	storeMax(&r.unseen, s.Time)
	if rec.sharedElement().State == cache.Tombstone {
		storeMax(&r.evictedRemoval, s.Time)
	}
}

// resurrects reports whether a peer sends an element that was removed here, with a tombstone that was
// evicted while a member was unreachable. That is so if this node once had the element and has no
// trace of it. The peer then gets a tombstone with the next larger stamp, which deletes no other
// version.
func (r *Region) resurrects(c *cache.Command, found bool) bool {
	if mutant.Off(mutant.EvictedTombstoneHolds) {
		return false
	}
	at := r.evictedRemoval.Load()
	if found || !fromPeer(c.Origin) || !r.mode.Replicated() {
		return false
	}
	if c.Stamp.Time > at || at <= r.stable() {
		return false
	}
	if mutant.Off(mutant.UnseenElementIsAdmitted) {
		return true
	}
	return r.settings.Had == nil || r.settings.Had(c.Stamp)
}

// full reports whether an element more, of that many bytes, would push out another.
func (r *Region) full(more int64) bool {
	live, _, bytes := r.mem.size()
	if r.settings.MaxObjects >= 0 && live >= r.settings.MaxObjects {
		return true
	}
	return r.settings.MaxBytes > 0 && bytes+more > r.settings.MaxBytes
}

// Lacks reports, once, whether a bounded replicated region has evicted and has room again. A peer
// that received a removal earlier may not have evicted, so the caller compares the replicas.
func (r *Region) Lacks() bool {
	return r.evictedShared.Load() && !r.full(0) && r.evictedShared.Swap(false)
}

// retention is how long a tombstone is kept that not every member is known to have.
func (r *Region) retention() time.Duration {
	s := &r.settings
	if s.Retention >= s.MaxAbsence || (s.Alone != nil && s.Alone()) {
		return s.Retention
	}
	return s.MaxAbsence
}

// remembered is the retention in ms, with a margin for clocks that differ.
func (r *Region) remembered() int64 {
	retention := r.retention().Milliseconds()
	return retention + retention/50
}
