// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/coherence"
	"lateral/internal/mutant"
)

func (r *Region) put(now int64, c *cache.Command) (rep cache.Reply) {
	hash := hashOf(c.Key, r.seed)
	r.mem.lock(hash)
	var stored bool
	switch rep.Stamp, stored = r.putInPlace(now, c, hash); {
	case stored:
		r.wrote(c.Key)
	case foreign(c) || r.mode == coherence.Local:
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
	if stored {
		r.mem.evict()
	} else if c.Origin == cache.FromLateral {
		r.reconcile(now, c, &rep)
	}
	return rep
}

func (r *Region) putLocked(now int64, c *cache.Command, hash uint64) (cache.Reply, bool) {
	prev, found := r.mem.peek(c.Key, hash)
	was := found && prev.live(now)
	if c.Op == cache.PutIfAbsent && was {
		return cache.Reply{Found: true, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if conflicts(c, &prev, was) && !mutant.Off(mutant.PutChecksCondition) {
		return cache.Reply{Conflict: true, Found: was, Element: prev.Element, Stamp: prev.Stamp}, false
	}
	if isCollection(&c.Value) && !foreign(c) {
		if rep, done := r.editCollection(now, c, &prev, found, hash); done {
			return rep, true
		}
	} else if foreign(c) && (isCollection(&c.Value) || isCollection(&prev.Value)) {
		if rep, done := r.mergeCollection(now, c, &prev, found, hash); done {
			return rep, true
		}
	}
	if r.crossed(now, c, &prev, was) {
		return cache.Reply{Stamp: prev.Stamp}, false
	}
	if foreign(c) {
		r.joinPut(now, c, &prev, found)
		if c.Op == cache.Remove {
			return r.joinedAway(now, c, &prev, was, found, hash), true
		}
		if done, stored := r.mergeLifetime(now, c, &prev, found, hash); done {
			return cache.Reply{Stamp: prev.Stamp}, stored
		}
		if r.undone(c, found) {
			r.count.stale.Add(1)
			r.refuse(now, c, cache.Stamp{}, true)
			return cache.Reply{Gone: next(c.Stamp)}, false
		}
		outdated := !found && fromPeer(c.Origin) && r.mem.evictedNewer(c.Key, hash, c.Stamp)
		if outdated && !mutant.Off(mutant.EvictedVersionRefusesOlder) {
			r.count.stale.Add(1)
			return cache.Reply{}, false
		}
		switch r.admit(now, c, &prev) {
		case drop:
			return r.lost(c, &prev, was), false
		case tombstone:
			r.leave(now, c.Key, hash, c.Origin, c.Stamp, &prev, found, c.Attr)
			r.notifyRemoved(c, cache.Remove, c.Key, c.Stamp, was)
			return cache.Reply{Stamp: c.Stamp}, true
		}
	}
	h := held{Element: cache.Element{Key: c.Key, Value: c.Value, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: now}, whole: c.Whole}
	if !foreign(c) {
		h.Stamp, h.Attr = r.clock.Next(now), ownAttr(h.Attr)
		if h.Attr.LifeFrom != 0 && (r.plain() || !was && found && h.Attr.LifeFrom == cache.OwnLife) {
			h.Attr = h.PlainAttr() // what ended before has no lifetime to give
		}
		r.joinOwn(&h, &prev, found, was)
	} else if r.mode.Replicated() {
		// Idleness is judged by the last access anywhere; elsewhere a put counts
		// as one, as in JCS.
		h.Accessed = min(now, max(c.Accessed, c.Stamp.UnixMilli()))
		switch {
		case !fromPeer(c.Origin) || h.live(now):
		case !found && (c.Replaced.IsZero() || now <= r.end(&h.Element)):
			// This node may have dropped it already; it would come back with every
			// sync until the peer's clock has come as far.
			r.count.stale.Add(1)
			r.tellDisks(cache.Remove, c.Key, c.Stamp)
			return cache.Reply{}, false
		case now > r.end(&h.Element):
			// Also of what is not here: the version that it replaced there may yet come,
			// by the log of another peer, and live longer.
			return r.receiveExpired(now, c, &prev, was, hash), true
		}
	}
	r.countOverwrite(c, &prev, was)
	sent := r.tellPut(c, &h, r.replaced(&prev, was), nil)
	if r.mode.Replicated() {
		r.relate(c, &h, &prev, sent)
		r.redigest(&prev, &h)
	}
	r.notifyExpired(&prev, found, was)
	r.mem.store(h, hash, now)
	r.supersede(c, &h)
	r.notifyWritten(c, &h, hash, was)
	return cache.Reply{Stamp: h.Stamp}, true
}

// relate notes of a new element what peers hold in its place.
func (r *Region) relate(c *cache.Command, h, prev *held, sent Sending) {
	h.covers = r.covers(h, prev)
	switch {
	case sent == TheValue, fromPeer(c.Origin), foreign(c) && h.Attr.Lateral:
		h.shared = true
	case sent == TheRemoval:
		h.under = &aside{stamp: h.Stamp, attr: r.attr, state: cache.Tombstone}
	default:
		h.under = prev.aside()
	}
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

// reconcile counts and merges such a put; no lock is held.
func (r *Region) reconcile(now int64, c *cache.Command, rep *cache.Reply) {
	ours := rep.Element
	rep.Element = cache.Element{}
	if ours.Attr == nil {
		return
	}
	r.count.overwrites.Add(1)
	m := r.merger.Load()
	if m == nil {
		return
	}
	theirs := cache.Element{Key: c.Key, Value: c.Value, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: c.Accessed}
	if v, ok := (*m)(c.Key, ours, theirs); ok {
		r.put(now, &cache.Command{Op: cache.Put, Key: c.Key, Value: v, Attr: ours.Attr, Seen: &ours.Stamp})
	}
}
