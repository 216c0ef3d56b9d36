// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// removeMany removes everything, a group, a prefix or a tag. In a replicated region it leaves a
// range tombstone. A removal of everything takes constant time, unless a newer write has overtaken it.
// Any other locks one shard at a time, so it is not atomic for readers.
func (r *Region) removeMany(now int64, c *cache.Command, op cache.Op, name string) cache.Reply {
	stamp := c.Stamp
	if isForeign(c) {
		admitted := r.admitRange(now, c, op, name)
		if !admitted {
			return cache.Reply{}
		}
	} else {
		turn := r.clock.Begin()
		defer r.clock.End(turn)
		stamp = r.clock.Next(now)
		r.mem.CountRangeRemoval()
	}
	r.invalidateAll(now)

	var recorded cache.Stamp
	if op == cache.RemoveAll && r.settings.Flushing != nil {
		end := r.settings.Flushing(r.Len(), r.dataset.Bytes(false))
		defer func() { end(recorded) }()
	}
	var n int
	switch {
	case r.Merge() == nil:
		n = r.dropRange(op, name)
	case c.Origin == cache.LocalOnly:
		n = r.forgetRange(now, op, name)
	default:
		added := r.Merge().AdmitRange(now, c, op, name, stamp)
		if !added {
			return cache.Reply{Stamp: stamp}
		}
		n = r.applyRangeTombstone(now, op, name, stamp)
		r.mem.Evict() // of tombstones
		r.Merge().NoteRemoval(c.Origin, n > 0)
	}
	if isForeign(c) {
		r.mem.CountReceived()
	}
	if c.Origin != cache.LocalOnly || !r.mode.Replicated() {
		r.journal.rangeRemoved(op, name, stamp)
		recorded = stamp
	}
	r.aux.sendRemoval(c, op, name, stamp)
	r.watchers.NotifyRemoved(c, op, name, stamp, n > 0)
	return cache.Reply{Count: n, Found: n > 0, Stamp: stamp}
}

// admitRange reports whether a foreign removal of many is to be applied. It advances the clock.
func (r *Region) admitRange(now int64, c *cache.Command, op cache.Op, name string) bool {
	if r.Merge() == nil {
		r.clock.Observe(now, c.Stamp)
		return true
	}
	action := r.Merge().DecideRange(now, c, op, name)
	if action == merge.RemoveFromDisks {
		r.aux.removeFromDisks(op, name, c.Stamp)
	}
	return action == merge.StoreRemoval
}

// dropRange drops the elements of a range, whatever their stamps, leaves no tombstones, and counts the values.
func (r *Region) dropRange(op cache.Op, name string) (n int) {
	if op == cache.RemoveAll {
		n, _ = r.mem.Reset(math.MaxUint64, r.Merge().ResetDigest)
	}
	r.mem.Sweep(func(rec *store.Record) store.Verdict {
		if !store.InRange(op, name, rec.Key, rec.Attr) {
			return store.Keep
		}
		if rec.State == cache.Live {
			n++
		}
		r.Merge().RemoveFromDigest(rec)
		return store.Drop
	})
	return n
}

// forgetRange removes the values of a range on this node only.
func (r *Region) forgetRange(now int64, op cache.Op, name string) (n int) {
	var keys []string
	r.mem.Each(func(rec store.Record) bool {
		if rec.State == cache.Live && store.InRange(op, name, rec.Key, rec.Attr) {
			keys = append(keys, rec.Key)
		}
		return true
	})
	for _, key := range keys {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		var w store.Write
		r.beginWrite(&w, now, key, hash)
		if w.Found && w.Prev.State == cache.Live {
			r.forgetLocally(&w)
			n++
		}
		r.mem.Unlock(hash)
	}
	return n
}

// applyRangeTombstone removes what a new range tombstone covers, and counts the values.
func (r *Region) applyRangeTombstone(now int64, op cache.Op, name string, stamp cache.Stamp) (n int) {
	n, newer := r.Merge().SweepRange(op, name, stamp)
	for _, key := range newer {
		r.cutCollection(now, key, stamp)
	}
	return n
}
