// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// remove executes the removal of one key.
func (r *Region) remove(now int64, c *cache.Command) cache.Reply {
	// A removal that carries a collection deletes only the members listed in it, so merge it like a
	// put.
	if isForeign(c) && store.IsCollection(&c.Value) {
		c.Op, c.Attr = cache.Put, nil
		return r.put(now, c)
	}
	if !isForeign(c) {
		turn := r.clock.Begin()
		defer r.clock.End(turn)
	}
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	rep := r.removeLocked(now, c, hash)
	r.mem.Unlock(hash)
	if r.mode.Replicated() {
		// The number of tombstones is limited too, and the removal may have added one.
		r.mem.Evict()
	}
	return rep
}

func (r *Region) removeLocked(now int64, c *cache.Command, hash uint64) cache.Reply {
	var w store.Write
	r.beginWrite(&w, now, c.Key, hash)
	prev := &w.Prev
	if r.conflicts(c, &w) {
		return cache.Reply{Conflict: true, Found: w.Live, Element: prev.Element, Stamp: prev.Stamp}
	}
	// Invalidate loads in progress, even if the key is not in memory.
	r.invalidations.AddRemoval(hash, now)
	if version := loads.VersionOf(&c.Value); version != 0 {
		r.versions.Raise(now, c.Key, version)
	}
	if r.holdsSameValue(c, &w) {
		r.count.filtered.Add(1)
		return cache.Reply{Stamp: prev.Stamp}
	}
	if isForeign(c) {
		return r.removeForeign(c, &w)
	}
	stamp := r.clock.Next(now)
	r.mem.CountRemoval(c.Key)
	return r.storeRemoval(c, &w, stamp, store.OwnAttr(c.Attr))
}

// holdsSameValue reports whether a removal should be skipped because it stands in for a put of the
// value that is already stored here (JCS: FilterRemoveByHashCode).
func (r *Region) holdsSameValue(c *cache.Command, w *store.Write) bool {
	if c.Hash == 0 || !r.filterByHash {
		return false
	}
	return w.Live && valueHash(&w.Prev.Value) == c.Hash
}

// storeRemoval completes a removal: it leaves the tombstone, and notifies the auxiliaries and
// watchers. attr is passed to leaveTombstone.
func (r *Region) storeRemoval(c *cache.Command, w *store.Write, stamp cache.Stamp, attr *cache.Attributes) cache.Reply {
	r.notifyExpired(w)
	r.leaveTombstone(w, c.Key, c.Origin, stamp, attr)
	r.aux.sendRemoval(c, cache.Remove, c.Key, stamp)
	r.watchers.NotifyRemoved(c, cache.Remove, c.Key, stamp, w.Live)
	return cache.Reply{Found: w.Live, Stamp: stamp}
}

// forgetLocally removes the element w.Prev on this node only.
func (r *Region) forgetLocally(w *store.Write) {
	r.leaveTombstone(w, w.Prev.Key, cache.LocalOnly, cache.Stamp{}, nil)
}

// leaveTombstone replaces the key's entry with a tombstone. If no tombstone is needed, as in a
// region without a merge layer, it drops the entry. attr may be nil.
func (r *Region) leaveTombstone(w *store.Write, key string, origin cache.Origin, stamp cache.Stamp, attr *cache.Attributes) {
	rec, leaves := r.Merge().Tombstone(w, key, origin, stamp, attr)
	if leaves {
		r.Merge().UpdateDigest(&w.Prev, &rec)
		r.journal.stored(&rec)
		r.mem.Store(rec, w.Hash, w.Now)
		return
	}
	if invariant.Enabled && !w.Prev.SharedStamp().IsZero() {
		invariant.Fail("the removal of %q leaves no tombstone, though peers hold the key", key)
	}
	if w.Found {
		r.journal.removed(key, w.Prev.Stamp)
		r.mem.Drop(key, w.Hash)
	}
}

// removeMany removes all keys, or the keys of a group, prefix or tag. In a replicated region it
// leaves a range tombstone. Removing all keys takes constant time if the region holds no write
// newer than the removal. Any other removal locks one shard at a time, so readers can see it partly
// done.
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
	// Remove the keys. Only a replicated removal needs a range tombstone.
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
		r.mem.Evict() // The sweep may have exceeded the limit on tombstones.
		r.Merge().NoteRemoval(c.Origin, n > 0)
	}
	if isForeign(c) {
		r.mem.CountReceived()
	}
	// Do not journal a LocalOnly removal in a replicated region. A restart would turn the record
	// into a range tombstone, which would reach the peers.
	if c.Origin != cache.LocalOnly || !r.mode.Replicated() {
		r.journal.rangeRemoved(op, name, stamp)
		recorded = stamp
	}
	r.aux.sendRemoval(c, op, name, stamp)
	r.watchers.NotifyRemoved(c, op, name, stamp, n > 0)
	return cache.Reply{Count: n, Found: n > 0, Stamp: stamp}
}

// admitRange reports whether a range removal from a peer or tier should be applied. It advances the
// clock past the removal's stamp.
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

// dropRange drops the elements in a range regardless of their stamps, without leaving tombstones.
// It returns the number of live elements dropped.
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

// forgetRange removes the live elements in a range on this node only, and returns their number.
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

// applyRangeTombstone removes the elements and collection members that a new range tombstone
// covers. It returns the number of live elements removed.
func (r *Region) applyRangeTombstone(now int64, op cache.Op, name string, stamp cache.Stamp) (n int) {
	n, newer := r.Merge().SweepRange(op, name, stamp)
	for _, key := range newer {
		r.cutCollection(now, key, stamp)
	}
	return n
}
