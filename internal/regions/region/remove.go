// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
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
	r.beginCommand(&w, now, c, hash)
	prev := &w.Prev
	if r.conflicts(c, &w) {
		return cache.Reply{Conflict: true, Found: w.Live, Element: prev.Element, Stamp: prev.Stamp}
	}
	// Invalidate loads in progress, even if the key is not in memory.
	r.invalidations.remove(hash, now)
	if version := versionOf(&c.Value); version != 0 {
		r.versions.raise(now, c.Key, version)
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
