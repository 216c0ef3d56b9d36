// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// The lifetime of an element has a version of its own (cache.Attributes.LifeFrom),
// which replicas merge apart from the value: the later one wins. So a command
// that only prolongs or shortens a life carries the value along for members
// that lack it, but never replaces a newer one, and never undoes a removal.
//
// A write that sets a lifetime (SET) replaces earlier ones, and gives way to one
// that was set later for an older value. A write that keeps the lifetime (HSET,
// INCR) and finds no element has the earliest of all: else a counter that one
// node creates and another gives an end could stay without one.

// setLife is Op Expire: it gives a live element another lifetime.
func (r *Region) setLife(now int64, c *cache.Command) cache.Reply {
	hash := hashOf(c.Key, r.seed)
	turn := r.clock.Begin()
	r.mem.lock(hash)
	rep := r.setLifeLocked(now, c, hash)
	r.clock.End(turn)
	r.mem.unlock(hash)
	r.mem.evict() // for what was not in memory
	return rep
}

func (r *Region) setLifeLocked(now int64, c *cache.Command, hash uint64) cache.Reply {
	prev, found := r.mem.peek(c.Key, hash)
	old := prev
	if !found && foreign(c) {
		old = r.elsewhere(c)
	}
	was := old.Attr != nil && old.live(now)
	if conflicts(c, &prev, found && was) || was && c.SeenAttr != nil && *old.Attr != *c.SeenAttr {
		return cache.Reply{Conflict: true, Found: was, Element: prev.Element, Stamp: prev.Stamp}
	}
	if !was {
		return cache.Reply{}
	}
	life := cache.Element{Attr: r.attributes(c.Attr), Stamp: r.clock.Next(now)}
	h := old
	h.Attr, h.Accessed = old.Attr.WithLife(&life), max(old.Accessed, now)
	if r.mode.Replicated() && h.shared && r.plain() && h.collection() == nil {
		a := *h.Attr
		a.LifeFrom = 0
		rep, _ := r.putLocked(now, &cache.Command{Op: cache.Put, Origin: c.Origin, Key: c.Key, Value: h.Value, Attr: &a, Caller: c.Caller, More: c.More}, hash)
		rep.Found = true
		return rep
	}
	own := cache.Command{Origin: c.Origin, Caller: c.Caller, More: c.More}
	r.storeLifetime(now, &own, &h, &prev, hash, was)
	return cache.Reply{Found: true, Stamp: h.Stamp}
}

// elsewhere is the element that a command has found on a disk or at another
// node, and that memory had no room for.
func (r *Region) elsewhere(c *cache.Command) (h held) {
	if c.SeenAttr == nil || r.floors.covers(c.Key, c.SeenAttr.Tags, c.Stamp) != keep {
		return h
	}
	return held{Element: cache.Element{Key: c.Key, Value: c.Value, Attr: c.SeenAttr, Stamp: c.Stamp, Accessed: c.Accessed},
		shared: r.mode.Replicated() && c.SeenAttr.Lateral}
}
