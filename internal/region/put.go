// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/mutant"
)

// put carries out Put, PutIfAbsent and Update: in place if it can, else on the general path.
func (r *Region) put(now int64, c *cache.Command) (rep cache.Reply) {
	if isCollection(&c.Value) {
		r.planForeign(now, c)
	}
	hash := hashOf(c.Key, r.seed)
	r.mem.lock(hash)
	var stored bool
	rep.Stamp, stored = r.putInPlace(now, c, hash)
	switch {
	case stored:
		r.notifyKey(c.Key)
	case foreign(c) || r.mode == coherence.Local: // nothing gets into the log
		rep, stored = r.putLocked(now, c, hash)
	default:
		turn := r.clock.Begin()
		rep, stored = r.putLocked(now, c, hash)
		r.clock.End(turn)
	}
	if stored {
		r.invalid.add(hash, now)
		r.countPut(c.Origin, hash)
	}
	r.mem.unlock(hash)

	if stored || r.tiered { // see recall
		r.mem.evict()
	}
	if !stored && c.Origin == cache.FromLateral {
		r.mergeConcurrent(now, c, &rep)
	}
	return rep
}

// putLocked is the general path of a put. The caller has locked the key's shard, and evicts after
// unlocking it.
func (r *Region) putLocked(now int64, c *cache.Command, hash uint64) (rep cache.Reply, stored bool) {
	var w write
	w.beginCommand(r, now, c, hash)
	if r.tiered && !w.found {
		r.recall(c, &w)
	}
	prev := &w.prev
	if c.Op == cache.PutIfAbsent && w.live {
		return cache.Reply{Found: true, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if r.conflicts(c, &w) && !mutant.Off(mutant.PutChecksCondition) {
		return cache.Reply{Conflict: true, Found: w.live, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if foreign(c) {
		r.findCollision(c, &w)
		r.findPartitionCollision(c, &w)
		return r.putForeign(c, &w)
	}
	dependency := dependencyOf(c) // putOwn may replace the value
	rep.Stamp, stored = r.putOwn(c, &w)
	if stored {
		r.noteDependent(r.mem.shard(hash), hash, dependency, prev.Stamp, rep.Stamp)
	}
	return rep, stored
}

// putOwn stores a write of this node, with a stamp that is newer than all that the node has seen.
func (r *Region) putOwn(c *cache.Command, w *write) (stamp cache.Stamp, stored bool) {
	keepFieldLifetimes(c, w)
	if isCollection(&c.Value) {
		r.dropOutdatedPlan(c, w)
		stamp, done := r.editCollection(c, w)
		if done {
			return stamp, true
		}
	}
	if r.crossesRemoval(c, w) {
		return w.prev.Stamp, false
	}
	var rec record
	r.fillRecord(&rec, w.now, c)
	rec.Stamp = r.clock.Next(w.now)
	if r.countsFromCommand(c) {
		rec.Attr = r.attributesAt(c, rec.Stamp)
	}
	rec.Attr = ownAttr(rec.Attr)
	if r.needsPlainLife(rec.Attr, w) {
		rec.Attr = rec.PlainAttr()
	}
	r.joinOwn(&rec, w)
	return r.storePut(c, w, &rec), true
}

// needsPlainLife reports whether the lifetime of a write of this node must count from its stamp,
// rather than have a version of its own.
func (r *Region) needsPlainLife(a *cache.Attributes, w *write) bool {
	if a.LifeFrom == 0 {
		return false // it does already
	}
	if r.hasLegacyPeer() {
		return true
	}
	// OwnLife gives way to any other lifetime, also to that of the dead element on a peer.
	return a.LifeFrom == cache.OwnLife && w.foundDead()
}

// putForeign merges a version from a peer, a disk or a remote tier with what the key holds. Each
// step either answers, or leaves in c the version that the next one decides on.
func (r *Region) putForeign(c *cache.Command, w *write) (rep cache.Reply, stored bool) {
	if isCollection(&c.Value) || isCollection(&w.prev.Value) {
		rep, done := r.mergeCollection(c, w)
		if done {
			return rep, true
		}
	}
	r.joinPut(c, w)
	if c.Op == cache.Remove {
		return r.applyJoinedRemoval(c, w), true
	}
	done, stored := r.mergeLifetime(c, w)
	if done {
		return cache.Reply{Stamp: w.prev.Stamp}, stored
	}
	if r.resurrects(c, w.found) {
		r.count.stale.Add(1)
		r.recordRefusal(w.now, c, cache.Stamp{}, true)
		return cache.Reply{Gone: successor(c.Stamp)}, false
	}
	outdated := !w.found && fromPeer(c.Origin) && r.mem.evictedNewer(c.Key, w.hash, c.Stamp)
	if outdated && !mutant.Off(mutant.EvictedVersionRefusesOlder) {
		r.count.stale.Add(1)
		return cache.Reply{}, false
	}
	fate := r.admit(w.now, c, &w.prev)
	switch fate {
	case drop:
		return r.staleReply(c, w), false
	case tombstone:
		r.leaveTombstone(w, c.Key, c.Origin, c.Stamp, c.Attr)
		r.notifyRemoved(c, cache.Remove, c.Key, c.Stamp, w.live)
		return cache.Reply{Stamp: c.Stamp}, true
	}
	rep.Stamp, stored = r.putAdmitted(c, w)
	return rep, stored
}

// putAdmitted stores a foreign version that has won, unless it has expired on its way.
func (r *Region) putAdmitted(c *cache.Command, w *write) (stamp cache.Stamp, stored bool) {
	var rec record
	r.fillRecord(&rec, w.now, c)
	if !r.mode.Replicated() {
		return r.storePut(c, w, &rec), true // the put counts as an access, as in JCS
	}
	rec.Accessed = lastAccessOf(w.now, c)
	if !fromPeer(c.Origin) || rec.live(w.logTime) {
		return r.storePut(c, w, &rec), true
	}
	onlyIdle := w.logTime <= r.lifeEnd(&rec.Element)
	if !w.found && (c.Replaced.IsZero() || onlyIdle) {
		// This node may have dropped it already. It would come back with every sync until the
		// peer's clock has come as far.
		r.count.stale.Add(1)
		r.dropFromDisks(cache.Remove, c.Key, c.Stamp)
		return cache.Stamp{}, false
	}
	if onlyIdle {
		return r.storePut(c, w, &rec), true // a peer's access may yet prolong it
	}
	// Also if the key is not here: the version that it replaced may yet come, by the log of
	// another peer, and live longer.
	r.receiveExpired(c, w)
	return c.Stamp, true
}

// fillRecord makes a zero record the element that a put brings.
func (r *Region) fillRecord(rec *record, now int64, c *cache.Command) {
	rec.Key = c.Key
	rec.Value = c.Value
	rec.Attr = r.attributes(c.Attr)
	rec.Stamp = c.Stamp
	rec.Accessed = now
	rec.whole = c.Whole
}

// elementOf returns the element of a foreign put, as its sender had it.
func (r *Region) elementOf(c *cache.Command) cache.Element {
	return cache.Element{Key: c.Key, Value: c.Value, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: c.Accessed}
}

// storePut ends a put of a value that is no collection, and returns its stamp.
func (r *Region) storePut(c *cache.Command, w *write, rec *record) cache.Stamp {
	if r.overwritesConcurrent(c, w) {
		r.count.overwrites.Add(1)
	}
	r.publish(c, w, rec, nil)
	r.commit(c, w, rec)
	return rec.Stamp
}

// countPut needs the lock of the key.
func (r *Region) countPut(o cache.Origin, hash uint64) {
	switch {
	case fromPeer(o):
		r.count.received.Add(1)
	case o == cache.Application || o == cache.LocalOnly:
		r.mem.shard(hash).puts++
	}
}
