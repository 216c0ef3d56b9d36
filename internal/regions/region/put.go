// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// put executes Put, PutIfAbsent and Update, in place if possible and otherwise on the general path.
func (r *Region) put(now int64, c *cache.Command) (rep cache.Reply) {
	if store.IsCollection(&c.Value) {
		r.planForeign(now, c)
	}
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	var stored bool
	rep.Stamp, stored = r.putInPlace(now, c, hash)
	switch {
	case stored:
		r.watchers.NotifyKey(c.Key)
	// This put is not logged for peers, so it need not be registered with the clock.
	case isForeign(c) || r.mode == coherence.Local:
		rep, stored = r.putLocked(now, c, hash)
	default:
		turn := r.clock.Begin()
		rep, stored = r.putLocked(now, c, hash)
		r.clock.End(turn)
	}
	if stored {
		r.invalidations.add(hash, now)
		r.countPut(c.Origin, c.Key, hash)
	}
	r.mem.Unlock(hash)

	// Even a rejected put may have reloaded an element from disk; see reload.
	if stored || r.tiered.Load() {
		r.mem.Evict()
	}
	// If a peer's put lost against a concurrent write of this node, let the application's Merger
	// combine the two values.
	if !stored && c.Origin == cache.FromLateral {
		merged := r.Merge().MergeConcurrent(c, &rep)
		if merged != nil {
			r.put(now, merged)
		}
	}
	return rep
}

// putLocked applies a put on the general path. The caller must hold the shard lock, and must evict
// after releasing it.
func (r *Region) putLocked(now int64, c *cache.Command, hash uint64) (rep cache.Reply, stored bool) {
	var w store.Write
	r.beginCommand(&w, now, c, hash)
	if r.tiered.Load() && !w.Found {
		r.reload(c, &w)
	}
	// Pass a copy, so that c does not escape to the heap.
	if r.tiered.Load() && r.settings.Admits != nil && !r.settings.Admits(new(*c), w.Found) {
		return rep, false
	}
	prev := &w.Prev
	// Check the put's conditions against the current version.
	if c.Op == cache.PutIfAbsent && w.Live {
		return cache.Reply{Found: true, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if r.conflicts(c, &w) {
		return cache.Reply{Conflict: true, Found: w.Live, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if isForeign(c) {
		return r.putForeign(c, &w)
	}
	dependency := merge.DependencyOf(c) // Read this first, because putOwn may replace c.Value.
	rep.Stamp, stored = r.putOwn(c, &w)
	if stored {
		r.collisions.NoteDependent(hash, dependency, prev.Stamp, rep.Stamp)
	}
	return rep, stored
}

// putOwn stores a write that originates on this node, with a stamp newer than any that the node has
// seen.
func (r *Region) putOwn(c *cache.Command, w *store.Write) (stamp cache.Stamp, stored bool) {
	keepFieldTTLs(c, w)
	if store.IsCollection(&c.Value) {
		r.dropOutdatedPlan(c, w)
		stamp, done := r.editCollection(c, w)
		if done {
			return stamp, true
		}
	}
	if r.Merge().CrossesRemoval(c, w) {
		return w.Prev.Stamp, false
	}
	var rec store.Record
	r.fillRecord(&rec, w.Now, c)
	rec.Stamp = r.clock.Next(w.Now)
	rec.Attr = store.OwnAttr(rec.Attr)
	if r.needsPlainTTL(rec.Attr, w) {
		rec.Attr = rec.PlainAttr()
	}
	r.Merge().JoinOwn(&rec, w)
	return r.storePut(c, w, &rec), true
}

// needsPlainTTL reports whether the TTL of a write by this node must count from the write's own
// stamp. Otherwise the TTL keeps a separate start time and version in Attributes.LifeFrom.
func (r *Region) needsPlainTTL(a *cache.Attributes, w *store.Write) bool {
	// LifeFrom is OwnLife if the write would keep an existing TTL, as INCR does. In a merge, such a
	// TTL loses against any TTL that was set explicitly. If the key's previous element has expired
	// or been removed here, a peer may still hold it, and its old TTL would then be applied to the
	// new value.
	return a.LifeFrom == cache.OwnLife && w.FoundDead()
}

// fillRecord initializes a zero record from a put command.
func (r *Region) fillRecord(rec *store.Record, now int64, c *cache.Command) {
	rec.Key = c.Key
	rec.Value = c.Value
	rec.Attr = r.attrs.Of(c.Attr)
	rec.Stamp = c.Stamp
	rec.Accessed = now
	rec.Whole = c.Whole
}

// storePut publishes and commits a value that is not a collection, and returns its stamp.
func (r *Region) storePut(c *cache.Command, w *store.Write, rec *store.Record) cache.Stamp {
	r.Merge().CountOverwrite(c, w)
	r.publish(c, w, rec, nil)
	r.commit(c, w, rec)
	return rec.Stamp
}

// countPut updates the statistics for a stored put. The shard must be locked.
func (r *Region) countPut(o cache.Origin, key string, hash uint64) {
	switch {
	case merge.FromPeer(o):
		r.mem.CountReceived()
	case o == cache.Application || o == cache.LocalOnly:
		r.mem.CountPut(key, hash)
	}
}
