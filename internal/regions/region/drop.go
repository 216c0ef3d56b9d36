// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// DropIf drops each live, replicated element whose stamp satisfies the predicate, and returns their
// number. It sends nothing to peers.
func (r *Region) DropIf(gone func(cache.Stamp) bool) (n int) { return r.dropIf(gone, false) }

// DropChanges drops each replicated element and tombstone whose stamp satisfies the predicate, and
// returns their number. It sends nothing to peers, so a sync can then restore the versions that the
// dropped changes replaced.
func (r *Region) DropChanges(gone func(cache.Stamp) bool) (n int) { return r.dropIf(gone, true) }

func (r *Region) dropIf(gone func(cache.Stamp) bool, tombstones bool) (n int) {
	return r.mem.Sweep(func(rec *store.Record) store.Verdict {
		if hidden := rec.Hidden; hidden != nil && hidden.State != cache.Tombstone && gone(hidden.Stamp) {
			r.Merge().RemoveFromDigest(rec)
			rec.Hidden = nil
		}
		droppable := rec.State == cache.Live || (tombstones && rec.State == cache.Tombstone)
		if !droppable || !rec.Shared || !gone(rec.Stamp) {
			return store.Keep
		}
		r.Merge().RemoveFromDigest(rec)
		r.journal.dropped(rec.Key)
		r.notifyGone(cache.Evicted, rec)
		return store.Drop
	})
}

// DropOlder drops the replicated elements whose stamp time is at most upTo, and returns their
// number. It sends nothing to peers. It is used when those elements may have been removed elsewhere
// and the tombstones already purged.
func (r *Region) DropOlder(upTo uint64) (n int) {
	return r.DropIf(func(s cache.Stamp) bool { return s.Time <= upTo })
}

// TakeAfter removes all changes whose stamp time is later than cutoff, and returns them sorted by
// stamp. It sends nothing to peers. It is used on a node whose clock was ahead, because such
// changes would win against all writes until the real time catches up.
func (r *Region) TakeAfter(cutoff uint64) (els []cache.Element) {
	r.mem.Sweep(func(rec *store.Record) store.Verdict {
		// A local value hides a replicated version that is past the cutoff. Drop both, and return a
		// tombstone for the replicated version, because the value that peers hold is obsolete.
		if hidden := rec.Hidden; hidden != nil && hidden.Stamp.Time > cutoff {
			r.Merge().RemoveFromDigest(rec)
			els = append(els, cache.Element{Key: rec.Key, Attr: hidden.Attr, Stamp: hidden.Stamp, State: cache.Tombstone})
			return store.Drop
		}
		if rec.Stamp.Time <= cutoff && rec.LifeTime() <= cutoff {
			return store.Keep
		}
		if r.mode.Replicated() && !rec.Shared {
			return store.Keep // A local value never wins against a peer's write.
		}
		r.Merge().RemoveFromDigest(rec)
		r.journal.dropped(rec.Key)
		els = append(els, rec.Element)
		return store.Drop
	})
	els = append(els, r.Merge().Rewind(cutoff)...)
	slices.SortFunc(els, func(a, b cache.Element) int { return a.Stamp.Compare(b.Stamp) })
	return els
}

// DropAll empties memory and disks without notifying peers, and returns the number of live elements
// dropped from memory. It is used when a link may have missed removals, so that any element may be
// stale.
func (r *Region) DropAll(now int64) int {
	r.invalidateAll(now)
	n := 0
	r.mem.Clear(func(rec *store.Record) {
		r.Merge().RemoveFromDigest(rec)
		r.journal.dropped(rec.Key)
		if rec.State == cache.Live {
			n++
		}
	})
	r.aux.dropFromDisks(cache.RemoveAll, "", r.clock.Next(now))
	r.count.gaps.Add(1)
	r.count.gapDrops.Add(uint64(n))
	r.watchers.SendMissed()
	return n
}

// MarkDisksStaleIfMissed reports whether this node may have missed a write that a sync can no
// longer deliver, because a peer has evicted or expired it. unseen is the stamp time of the peer's
// newest such write (merge.Layer.Unseen).
//
// The missed write may have replaced an element that is in memory here. So if the result is true,
// the elements currently in memory are not written to disk when they are evicted, and the caller
// must clear the disks.
func (r *Region) MarkDisksStaleIfMissed(unseen uint64) bool {
	if !r.mode.Replicated() || unseen <= r.Merge().Stable() {
		return false
	}
	r.NoteWipedDisks()
	var newest uint64
	r.mem.Each(func(rec store.Record) bool {
		if rec.State == cache.Live {
			newest = max(newest, rec.Stamp.Time)
		}
		return true
	})
	r.aux.doubtedUpTo.Raise(newest)
	return true
}

// NoteWipedDisks records that the disks were cleared, so that DisksMayBeIncomplete returns true. It
// uses a time below every real stamp, so evicted elements are still written to disk.
func (r *Region) NoteWipedDisks() { r.aux.doubtedUpTo.Raise(1) }

// DisksMayBeIncomplete reports whether the disks may lack elements that are in memory, because they
// have been cleared (see NoteWipedDisks).
func (r *Region) DisksMayBeIncomplete() bool { return r.aux.doubtedUpTo.Load() > 0 }
