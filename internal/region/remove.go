// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// joinRemoval joins a removal by a peer with what is here. Where it comes too late
// for a newer hash it takes the fields that are older than it.
func (r *Region) joinRemoval(now int64, c *cache.Command, prev *held, was, found bool, hash uint64) (rep cache.Reply, joined bool) {
	put := cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller}
	if !found || !r.joinInto(now, &put, prev, cache.Element{Key: c.Key, Attr: c.Attr, Stamp: c.Stamp, State: cache.Tombstone}) {
		return rep, false
	}
	if put.Op == cache.Remove {
		return r.joinedAway(now, &put, prev, was, found, hash), true
	}
	rep, _ = r.putLocked(now, &put, hash)
	return rep, true
}

func (r *Region) remove(now int64, c *cache.Command) cache.Reply {
	if foreign(c) && isCollection(&c.Value) { // not the key was removed, but the members that it names
		c.Op, c.Attr = cache.Put, nil
		return r.put(now, c)
	}
	if !foreign(c) {
		defer r.clock.End(r.clock.Begin())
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
	prev, found := r.mem.peek(c.Key, hash)
	was := found && prev.live(now)
	if conflicts(c, &prev, was) && !mutant.Off(mutant.RemovalChecksCondition) {
		return cache.Reply{Conflict: true, Found: was, Element: prev.Element, Stamp: prev.Stamp}
	}
	r.invalid.remove(hash, now)
	if v := versionOf(&c.Value); v != 0 {
		r.versions.raise(now, c.Key, v)
	}
	rep := cache.Reply{Found: was, Stamp: c.Stamp}
	if c.Hash != 0 && r.filter && rep.Found && valueHash(&prev.Value) == c.Hash {
		r.count.filtered.Add(1)
		return cache.Reply{Stamp: prev.Stamp}
	}
	if foreign(c) && isCollection(&prev.Value) {
		if rep, done := r.mergeCollection(now, c, &prev, found, hash); done {
			return rep
		}
	}
	if joined, ok := r.joinRemoval(now, c, &prev, was, found, hash); ok {
		return joined
	}
	trace := c.Attr
	switch {
	case !foreign(c):
		rep.Stamp, trace = r.clock.Next(now), ownAttr(trace)
		r.count.removes.Add(1)
	case r.mode.Replicated() && !found && r.mem.evictedNewer(c.Key, hash, c.Stamp):
		r.count.stale.Add(1) // a tombstone in place of the trace would let versions between the two in
		return cache.Reply{}
	case r.late(c) && !r.removes(c, &prev):
		r.tellDisksLate(cache.Remove, c.Key, c.Stamp)
		return cache.Reply{Stamp: prev.Stamp}
	case r.mode.Replicated() && r.admit(now, c, &prev) == drop:
		return cache.Reply{Stamp: prev.Stamp}
	default:
		r.clock.Observe(now, c.Stamp)
		r.count.received.Add(1)
		r.noteLateRemoval(c.Origin, was && prev.shared)
	}
	r.notifyExpired(&prev, found, was)
	r.leave(now, c.Key, hash, c.Origin, rep.Stamp, &prev, found, trace)
	r.tellRemove(c, cache.Remove, c.Key, rep.Stamp)
	r.notifyRemoved(c, cache.Remove, c.Key, rep.Stamp, was)
	return rep
}

// removeMany removes everything, a group, a prefix or a tag. In a replicated region it leaves a
// floor.
func (r *Region) removeMany(now int64, c *cache.Command, op cache.Op, name string) cache.Reply {
	s := c.Stamp
	switch {
	case !foreign(c):
		defer r.clock.End(r.clock.Begin())
		s = r.clock.Next(now)
		r.count.removes.Add(1)
	case r.late(c) && !r.removesMany(s, op, name):
		r.tellDisksLate(op, name, s)
		return cache.Reply{}
	case !r.clock.Observe(now, s) && r.mode.Replicated():
		r.count.stale.Add(1)
		r.count.skewed.Add(1)
		return cache.Reply{}
	}
	r.invalidateAll(now)
	var n int
	switch {
	case !r.mode.Replicated():
		n = r.sweepOut(func(h *held) verdict {
			if in(op, name, h.Key, h.Attr) {
				return drop
			}
			return keep
		})
	case c.Origin == cache.LocalOnly:
		n = r.forgetMany(now, op, name)
	default:
		if r.late(c) {
			r.floors.until.Store(r.clock.Reached(now))
		}
		judge := r.raise(op, name, s)
		if judge == nil {
			r.count.stale.Add(1)
			return cache.Reply{Stamp: s}
		}
		var newer []string
		n = r.sweepOut(func(h *held) verdict {
			v := judge(h)
			if c := h.collection(); v == keep && c != nil && in(op, name, h.Key, h.Attr) {
				newer = append(newer, h.Key)
			}
			return v
		})
		for _, key := range newer {
			r.cutCollection(now, key, s)
		}
		r.noteLateRemoval(c.Origin, n > 0)
	}
	if foreign(c) {
		r.count.received.Add(1)
	}
	r.tellRemove(c, op, name, s)
	r.notifyRemoved(c, op, name, s, n > 0)
	return cache.Reply{Count: n, Found: n > 0, Stamp: s}
}

// sweepOut does as judge says and counts the values that were removed.
func (r *Region) sweepOut(judge func(h *held) verdict) (n int) {
	r.mem.sweep(func(h *held) verdict {
		v := judge(h)
		if v != keep && h.State == cache.Live {
			n++
		}
		switch v {
		case drop:
			r.undigest(h)
		case tombstone:
			r.stripped(h)
		}
		return v
	})
	r.mem.evict() // of tombstones
	return n
}

// forgetMany removes many of this node's values without a trace at its peers.
func (r *Region) forgetMany(now int64, op cache.Op, name string) (n int) {
	var keys []string
	r.mem.each(func(h held) bool {
		if h.State == cache.Live && in(op, name, h.Key, h.Attr) {
			keys = append(keys, h.Key)
		}
		return true
	})
	for _, key := range keys {
		hash := hashOf(key, r.seed)
		r.mem.lock(hash)
		if prev, found := r.mem.peek(key, hash); found && prev.State == cache.Live {
			r.leave(now, key, hash, cache.LocalOnly, cache.Stamp{}, &prev, found, nil)
			n++
		}
		r.mem.unlock(hash)
	}
	return n
}

// raise merges a floor, keeps the digest in step and returns what becomes of
// each element; nil if it is not news.
func (r *Region) raise(op cache.Op, name string, s cache.Stamp) (judge func(h *held) verdict) {
	if !mutant.Off(mutant.RemovalLeavesRangeTombstone) {
		raised := r.floors.raise(op, name, s, r.digest)
		if !raised {
			return nil
		}
	}
	if mid, over := r.floors.median(); over {
		r.floors.drop(mid, r.digest)
		r.Forget(mid.Time)
		raise(&r.undue, mid.Time)
	}
	return func(h *held) verdict {
		at := h.place()
		switch {
		case op == cache.RemoveTag:
			return untag(h, name, s)
		case at.Compare(s) > 0 || !in(op, name, h.Key, nil) || h.State == cache.Tombstone && op != cache.RemoveAll:
			return keep
		case op == cache.RemoveAll || h.known().IsZero():
			return drop
		}
		return tombstone
	}
}

// untag says what the floor of a tag makes of an element. Unlike its key, its
// tags are those of one version: what peers hold may have it, or what hides
// that here, or both.
func untag(h *held, tag string, floor cache.Stamp) verdict {
	has := func(a *cache.Attributes, s cache.Stamp, state cache.State) bool {
		return state != cache.Tombstone && s.Compare(floor) <= 0 && a.Tagged(tag)
	}
	u := h.under
	switch {
	case u != nil && has(u.attr, u.stamp, u.state):
		return tombstone // what hides it goes, too: a cache may forget
	case !has(h.Attr, h.Stamp, h.State):
		return keep
	case u != nil:
		return uncover
	case !h.shared:
		return drop
	}
	return tombstone
}
