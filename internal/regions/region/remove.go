// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/store"
)

// remove carries out the removal of one key.
func (r *Region) remove(now int64, c *cache.Command) cache.Reply {
	if isForeign(c) && store.IsCollection(&c.Value) { // not the key was removed, but the members that it names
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
		r.mem.Evict() // tombstones have a bound, too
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
	// Loads in progress are outdated even if nothing is removed here.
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

// holdsSameValue reports whether a removal stands for a put of the very value that is held, and the
// region skips such removals (JCS: FilterRemoveByHashCode).
func (r *Region) holdsSameValue(c *cache.Command, w *store.Write) bool {
	if c.Hash == 0 || !r.filterByHash {
		return false
	}
	return w.Live && valueHash(&w.Prev.Value) == c.Hash
}

// storeRemoval ends a removal. attr is that of leaveTombstone.
func (r *Region) storeRemoval(c *cache.Command, w *store.Write, stamp cache.Stamp, attr *cache.Attributes) cache.Reply {
	r.notifyExpired(w)
	r.leaveTombstone(w, c.Key, c.Origin, stamp, attr)
	r.aux.sendRemoval(c, cache.Remove, c.Key, stamp)
	r.watchers.NotifyRemoved(c, cache.Remove, c.Key, stamp, w.Live)
	return cache.Reply{Found: w.Live, Stamp: stamp}
}

// forgetLocally removes the element that a write has found, on this node only.
func (r *Region) forgetLocally(w *store.Write) {
	r.leaveTombstone(w, w.Prev.Key, cache.LocalOnly, cache.Stamp{}, nil)
}

// leaveTombstone replaces what a key holds by a tombstone. A region that does not merge keeps
// nothing. attr may be nil.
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
