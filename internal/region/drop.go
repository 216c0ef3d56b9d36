// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"sync/atomic"

	"lateral/cache"
)

// DropIf is DropOlder of the elements with a stamp for which gone returns true.
func (r *Region) DropIf(gone func(cache.Stamp) bool) (n int) { return r.dropIf(gone, false) }

// DropChanges is DropIf, also of tombstones: peers bring back what these have replaced.
func (r *Region) DropChanges(gone func(cache.Stamp) bool) (n int) { return r.dropIf(gone, true) }

func (r *Region) dropIf(gone func(cache.Stamp) bool, tombstones bool) (n int) {
	return r.mem.sweep(func(rec *record) verdict {
		if hidden := rec.hidden; hidden != nil && hidden.state != cache.Tombstone && gone(hidden.stamp) {
			r.removeFromDigest(rec)
			rec.hidden = nil
		}
		droppable := rec.State == cache.Live || (tombstones && rec.State == cache.Tombstone)
		if !droppable || !rec.shared || !gone(rec.Stamp) {
			return keep
		}
		r.removeFromDigest(rec)
		r.journalDrop(rec.Key)
		r.notifyGone(cache.Evicted, rec)
		return drop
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
	r.mem.sweep(func(rec *record) verdict {
		if hidden := rec.hidden; hidden != nil && hidden.stamp.Time > time { // what peers hold is older, and obsolete
			r.removeFromDigest(rec)
			els = append(els, cache.Element{Key: rec.Key, Attr: hidden.attr, Stamp: hidden.stamp, State: cache.Tombstone})
			return drop
		}
		if rec.Stamp.Time <= time && rec.LifeTime() <= time {
			return keep
		}
		if r.mode.Replicated() && !rec.shared {
			return keep // a local value beats no write
		}
		r.removeFromDigest(rec)
		r.journalDrop(rec.Key)
		els = append(els, rec.Element)
		return drop
	})
	els = append(els, r.ranges.takeAfter(time, r.digest)...)
	for _, a := range []*atomic.Uint64{&r.forgot, &r.evicted, &r.unseen, &r.evictedRemoval} {
		if was := a.Load(); was > time {
			a.CompareAndSwap(was, time)
		}
	}
	slices.SortFunc(els, func(a, b cache.Element) int { return a.Stamp.Compare(b.Stamp) })
	return els
}

// DropAll empties memory and disks without notifying any peer: a link may have
// missed removals, so what is held may be stale. It returns how many went.
func (r *Region) DropAll(now int64) int {
	r.invalidateAll(now)
	n := 0
	r.mem.clear(func(rec *record) {
		r.removeFromDigest(rec)
		r.journalDrop(rec.Key)
		if rec.State == cache.Live {
			n++
		}
	})
	r.dropFromDisks(cache.RemoveAll, "", r.clock.Next(now))
	r.count.gaps.Add(1)
	r.count.gapDrops.Add(uint64(n))
	r.Doubt()
	return n
}
