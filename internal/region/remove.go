// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// remove carries out the removal of one key.
func (r *Region) remove(now int64, c *cache.Command) cache.Reply {
	if foreign(c) && isCollection(&c.Value) { // not the key was removed, but the members that it names
		c.Op, c.Attr = cache.Put, nil
		return r.put(now, c)
	}
	if !foreign(c) {
		turn := r.clock.Begin()
		defer r.clock.End(turn)
	}
	hash := hashOf(c.Key, r.seed)
	r.mem.lock(hash)
	rep := r.removeLocked(now, c, hash)
	r.mem.unlock(hash)
	if r.mode.Replicated() {
		r.mem.evict() // tombstones have a bound, too
	}
	return rep
}

func (r *Region) removeLocked(now int64, c *cache.Command, hash uint64) cache.Reply {
	var w write
	w.beginCommand(r, now, c, hash)
	prev := &w.prev
	if r.conflicts(c, &w) && !mutant.Off(mutant.RemovalChecksCondition) {
		return cache.Reply{Conflict: true, Found: w.live, Element: prev.Element, Stamp: prev.Stamp}
	}
	// Loads in progress are outdated even if nothing is removed here.
	r.invalid.remove(hash, now)
	if version := versionOf(&c.Value); version != 0 {
		r.versions.raise(now, c.Key, version)
	}
	if r.hasValueOf(c, &w) {
		r.count.filtered.Add(1)
		return cache.Reply{Stamp: prev.Stamp}
	}
	if foreign(c) {
		r.findPartitionCollision(c, &w)
		return r.removeForeign(c, &w)
	}
	stamp := r.clock.Next(now)
	r.count.removes.Add(1)
	return r.storeRemoval(c, &w, stamp, ownAttr(c.Attr))
}

// hasValueOf reports whether a removal stands for a put of the very value that is held, and the
// region skips such removals (JCS: FilterRemoveByHashCode).
func (r *Region) hasValueOf(c *cache.Command, w *write) bool {
	if c.Hash == 0 || !r.filterByHash {
		return false
	}
	return w.live && valueHash(&w.prev.Value) == c.Hash
}

// removeForeign applies a removal that has its stamp. In a replicated region it must be newer than
// what is held; in any other it always applies.
func (r *Region) removeForeign(c *cache.Command, w *write) cache.Reply {
	prev := &w.prev
	if isCollection(&prev.Value) {
		rep, done := r.mergeCollection(c, w)
		if done {
			return rep
		}
	}
	rep, joined := r.joinRemoval(c, w)
	if joined {
		return rep
	}
	if r.mode.Replicated() && !w.found && r.mem.evictedNewer(c.Key, w.hash, c.Stamp) {
		r.count.stale.Add(1) // a tombstone in place of the marker would let versions between the two in
		return cache.Reply{}
	}
	if r.isLate(c) {
		deletes := prev.State == cache.Live && prev.shared && prev.Stamp.Before(c.Stamp)
		if !deletes {
			r.count.stale.Add(1)
			r.sendLateRemoval(cache.Remove, c.Key, c.Stamp)
			return cache.Reply{Stamp: prev.Stamp}
		}
		r.resyncDue.Store(true)
	}
	if r.mode.Replicated() {
		fate := r.admit(w.now, c, prev)
		if fate == drop {
			return cache.Reply{Stamp: prev.Stamp}
		}
	}
	r.clock.Observe(w.now, c.Stamp)
	r.count.received.Add(1)
	r.noteLateRemoval(c.Origin, w.liveShared())
	return r.storeRemoval(c, w, c.Stamp, c.Attr)
}

// storeRemoval ends a removal. attr is that of leaveTombstone.
func (r *Region) storeRemoval(c *cache.Command, w *write, stamp cache.Stamp, attr *cache.Attributes) cache.Reply {
	r.notifyExpired(w)
	r.leaveTombstone(w, c.Key, c.Origin, stamp, attr)
	r.sendRemoval(c, cache.Remove, c.Key, stamp)
	r.notifyRemoved(c, cache.Remove, c.Key, stamp, w.live)
	return cache.Reply{Found: w.live, Stamp: stamp}
}
