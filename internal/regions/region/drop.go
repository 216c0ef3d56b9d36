// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// DropIf is DropOlder of the elements with a stamp for which gone returns true.
func (r *Region) DropIf(gone func(cache.Stamp) bool) (n int) { return r.dropIf(gone, false) }

// DropChanges is DropIf, also of tombstones: peers bring back what these have replaced.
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

// DropOlder drops the elements that peers may hold, too, and that were written up to a time,
// and sends nothing: a removal of them may have been forgotten. It returns how many.
func (r *Region) DropOlder(time uint64) (n int) {
	return r.DropIf(func(s cache.Stamp) bool { return s.Time <= time })
}

// TakeAfter takes out all changes after a version time, without sending anything, and returns them
// by stamp. It is for a node with a clock that was ahead: they would beat all writes until then.
func (r *Region) TakeAfter(time uint64) (els []cache.Element) {
	r.mem.Sweep(func(rec *store.Record) store.Verdict {
		if hidden := rec.Hidden; hidden != nil && hidden.Stamp.Time > time { // what peers hold is older, and obsolete
			r.Merge().RemoveFromDigest(rec)
			els = append(els, cache.Element{Key: rec.Key, Attr: hidden.Attr, Stamp: hidden.Stamp, State: cache.Tombstone})
			return store.Drop
		}
		if rec.Stamp.Time <= time && rec.LifeTime() <= time {
			return store.Keep
		}
		if r.mode.Replicated() && !rec.Shared {
			return store.Keep // a local value beats no write
		}
		r.Merge().RemoveFromDigest(rec)
		r.journal.dropped(rec.Key)
		els = append(els, rec.Element)
		return store.Drop
	})
	els = append(els, r.Merge().Rewind(time)...)
	slices.SortFunc(els, func(a, b cache.Element) int { return a.Stamp.Compare(b.Stamp) })
	return els
}

// DropAll empties memory and disks without notifying any peer: a link may have
// missed removals, so what is held may be stale. It returns how many went.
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

// Doubts reports whether a peer's Unseen says that members had versions which this node has not had.
// Those may have replaced the elements that are in memory now, which are then not spooled when they are
// evicted. What disks have is the caller's to drop.
func (r *Region) Doubts(unseen uint64) bool {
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

// NoteWipedDisks makes Doubted true, with a time that no element has.
func (r *Region) NoteWipedDisks() { r.aux.doubtedUpTo.Raise(1) }

// Doubted reports whether disks may lack what memory holds, see Doubts.
func (r *Region) Doubted() bool { return r.aux.doubtedUpTo.Load() > 0 }
