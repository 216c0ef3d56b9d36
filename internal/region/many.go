// SPDX-License-Identifier: Apache-2.0

package region

import (
	"slices"
	"sync/atomic"

	"lateral/cache"
)

// DropIf is DropOlder of the elements whose stamp is one that gone returns true for.
func (r *Region) DropIf(gone func(cache.Stamp) bool) (n int) {
	return r.mem.sweep(func(h *held) verdict {
		if u := h.under; u != nil && u.state != cache.Tombstone && gone(u.stamp) {
			r.undigest(h)
			h.under = nil
		}
		if h.State != cache.Live || !h.shared || !gone(h.Stamp) {
			return keep
		}
		r.undigest(h)
		r.notifyGone(cache.Evicted, h)
		return drop
	})
}

// DropOlder drops the elements that peers may hold, too, and that were written up to a time,
// and sends nothing: a removal of them may have been forgotten. It returns how many.
func (r *Region) DropOlder(time uint64) (n int) {
	return r.DropIf(func(s cache.Stamp) bool { return s.Time <= time })
}

// TakeAfter takes out all changes after a version time, without sending anything, and returns them
// by stamp. It is for a node whose clock was ahead: they would beat all writes until then.
func (r *Region) TakeAfter(time uint64) (els []cache.Element) {
	r.mem.sweep(func(h *held) verdict {
		if u := h.under; u != nil && u.stamp.Time > time { // what peers hold is older, and obsolete
			r.undigest(h)
			els = append(els, cache.Element{Key: h.Key, Attr: u.attr, Stamp: u.stamp, State: cache.Tombstone})
			return drop
		}
		if h.Stamp.Time <= time && h.LifeTime() <= time || r.mode.Replicated() && !h.shared {
			return keep
		}
		r.undigest(h)
		els = append(els, h.Element)
		return drop
	})
	els = append(els, r.floors.takeAfter(time, r.digest)...)
	for _, a := range []*atomic.Uint64{&r.forgot, &r.unseen, &r.undue} {
		if was := a.Load(); was > time {
			a.CompareAndSwap(was, time)
		}
	}
	slices.SortFunc(els, func(a, b cache.Element) int { return a.Stamp.Compare(b.Stamp) })
	return els
}

// takeAfter drops the floors from after a time, and returns them.
func (f *floors) takeAfter(time uint64, d Digest) (taken []cache.Element) {
	for _, e := range f.elements() {
		if e.Stamp.Time > time {
			taken = append(taken, e)
		}
	}
	if len(taken) == 0 {
		return nil
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	late := func(s cache.Stamp) bool { return s.Time > time }
	f.prune(late, d)
	if late(f.all) {
		d.Remove(cache.FloorKey(cache.RemoveAll, ""), f.all)
		f.all = cache.Stamp{}
	}
	f.recount()
	return taken
}

// DropAll empties memory and disks without telling any peer: a link may have
// missed removals, so what is held may be stale. It returns how many went.
func (r *Region) DropAll(now int64) int {
	r.invalidateAll(now)
	n := 0
	r.mem.clear(func(h *held) {
		r.undigest(h)
		if h.State == cache.Live {
			n++
		}
	})
	r.tellDisks(cache.RemoveAll, "", r.clock.Next(now))
	r.count.gaps.Add(1)
	r.count.gapDrops.Add(uint64(n))
	r.Doubt()
	return n
}
