// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/coherence"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// put carries out Put, PutIfAbsent and Update: in place if it can, else on the general path.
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
	case isForeign(c) || r.mode == coherence.Local: // nothing gets into the log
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

	if stored || r.tiered.Load() { // see recall
		r.mem.Evict()
	}
	if !stored && c.Origin == cache.FromLateral {
		merged := r.Merge().MergeConcurrent(c, &rep)
		if merged != nil {
			r.put(now, merged)
		}
	}
	return rep
}

// putLocked is the general path of a put. The caller has locked the key's shard, and evicts after
// unlocking it.
func (r *Region) putLocked(now int64, c *cache.Command, hash uint64) (rep cache.Reply, stored bool) {
	var w store.Write
	r.beginCommand(&w, now, c, hash)
	if r.tiered.Load() && !w.Found {
		r.reload(c, &w)
	}
	if r.tiered.Load() && r.settings.Admits != nil && !r.settings.Admits(new(*c), w.Found) { // a copy, so that c does not escape
		return rep, false
	}
	prev := &w.Prev
	if c.Op == cache.PutIfAbsent && w.Live {
		return cache.Reply{Found: true, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if r.conflicts(c, &w) {
		return cache.Reply{Conflict: true, Found: w.Live, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if isForeign(c) {
		return r.putForeign(c, &w)
	}
	dependency := merge.DependencyOf(c) // putOwn may replace the value
	rep.Stamp, stored = r.putOwn(c, &w)
	if stored {
		r.collisions.NoteDependent(hash, dependency, prev.Stamp, rep.Stamp)
	}
	return rep, stored
}

// putOwn stores a write of this node, with a stamp that is newer than all that the node has seen.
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

// needsPlainTTL reports whether the lifetime of a write of this node must count from its stamp,
// rather than have a version of its own.
func (r *Region) needsPlainTTL(a *cache.Attributes, w *store.Write) bool {
	if a.LifeFrom == 0 {
		return false // it does already
	}
	if r.settings.HasLegacy() {
		return true
	}
	// OwnLife gives way to any other lifetime, also to that of the dead element on a peer.
	return a.LifeFrom == cache.OwnLife && w.FoundDead()
}

// fillRecord makes a zero record the element that a put brings.
func (r *Region) fillRecord(rec *store.Record, now int64, c *cache.Command) {
	rec.Key = c.Key
	rec.Value = c.Value
	rec.Attr = r.attrs.Of(c.Attr)
	rec.Stamp = c.Stamp
	rec.Accessed = now
	rec.Whole = c.Whole
}

// storePut ends a put of a value that is no collection, and returns its stamp.
func (r *Region) storePut(c *cache.Command, w *store.Write, rec *store.Record) cache.Stamp {
	r.Merge().CountOverwrite(c, w)
	r.publish(c, w, rec, nil)
	r.commit(c, w, rec)
	return rec.Stamp
}

// countPut needs the lock of the key.
func (r *Region) countPut(o cache.Origin, key string, hash uint64) {
	switch {
	case merge.FromPeer(o):
		r.mem.CountReceived()
	case o == cache.Application || o == cache.LocalOnly:
		r.mem.CountPut(key, hash)
	}
}
