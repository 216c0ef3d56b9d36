// SPDX-License-Identifier: Apache-2.0

package region

import (
	"time"

	"lateral/cache"
	"lateral/internal/mutant"
)

// The lifetime of an element has a version of its own (cache.Attributes.LifeFrom), which replicas
// merge apart from the value: the later one wins. So a command that only prolongs or shortens a
// life carries the value along for members that lack it, but never replaces a newer one, and never
// undoes a removal.
//
// A write that sets a lifetime (SET) replaces earlier ones, and gives way to one that was set later
// for an older value. A write that keeps the lifetime (HSET, INCR) and finds no element has the
// earliest of all: else a counter that one node creates and another gives an end could stay
// without one.

// hasLegacyPeer reports whether a member knows no lifetime apart from the value (Settings.Plain).
func (r *Region) hasLegacyPeer() bool { return r.settings.Plain != nil && r.settings.Plain() }

// Shortened returns attributes with a lifetime that began so many ms before its write.
func Shortened(a *cache.Attributes, ms int64) *cache.Attributes {
	if a == nil || a.Eternal || a.MaxLife <= 0 || a.LifeFrom != 0 {
		return a
	}
	rest := *a
	rest.MaxLife = max(a.MaxLife-time.Duration(ms)*time.Millisecond, time.Millisecond)
	return &rest
}

// countsFromCommand reports whether a new lifetime counts from Command.Now, and not from the stamp, which
// follows the fastest clock of the cluster. In an ordered region only the primary's clock decides.
func (r *Region) countsFromCommand(c *cache.Command) bool {
	return r.settings.Ordered && c.Now != 0 && c.Attr != nil && c.Attr.LifeFrom == 0
}

// attributesAt returns the attributes of a write of this node that has got a stamp.
func (r *Region) attributesAt(c *cache.Command, stamp cache.Stamp) *cache.Attributes {
	if ahead := stamp.UnixMilli() - c.Now; ahead > 0 && r.countsFromCommand(c) {
		return r.attributes(Shortened(c.Attr, ahead))
	}
	return r.attributes(c.Attr)
}

// setLife is Op Expire: it gives a live element another lifetime.
func (r *Region) setLife(now int64, c *cache.Command) cache.Reply {
	hash := hashOf(c.Key, r.seed)
	turn := r.clock.Begin()
	r.mem.lock(hash)
	rep := r.setLifeLocked(now, c, hash)
	if r.tiered && rep.Found && !rep.Conflict {
		r.invalid.add(hash, now) // a copy that is being read from a tier has the former lifetime
	}
	r.clock.End(turn)
	r.mem.unlock(hash)
	r.mem.evict() // the element may not have been in memory
	return rep
}

func (r *Region) setLifeLocked(now int64, c *cache.Command, hash uint64) cache.Reply {
	var w write
	w.begin(r, now, c.Key, hash)
	rec := w.prev
	if foreign(c) && !w.live && w.prev.Stamp.Before(c.Stamp) {
		rec = r.fetchedRecord(c)
	}
	live := rec.Attr != nil && rec.live(now)
	otherAttr := live && c.SeenAttr != nil && *rec.Attr != *c.SeenAttr
	if r.conflicts(c, &w) || otherAttr {
		return cache.Reply{Conflict: true, Found: w.live, Element: w.prev.Element, Stamp: w.prev.Stamp}
	}
	if !live {
		return cache.Reply{}
	}
	life := cache.Element{Stamp: r.clock.Next(now)}
	life.Attr = r.attributesAt(c, life.Stamp)
	rec.Attr = rec.Attr.WithLife(&life)
	rec.Accessed = max(rec.Accessed, now)

	own := cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller, More: c.More}
	replicated := r.mode.Replicated() && rec.shared
	if replicated && r.hasLegacyPeer() && rec.collection() == nil {
		// That peer takes a lifetime only with a newer value.
		attr := *rec.Attr
		attr.LifeFrom = 0
		own.Op = cache.Put
		own.Value, own.Attr = rec.Value, &attr
		rep, _ := r.putLocked(now, &own, hash)
		rep.Found = true
		return rep
	}
	w.live = true // for watchers, also if the element was outside memory
	r.storeLifetime(&own, &w, &rec)
	return cache.Reply{Found: true, Stamp: rec.Stamp}
}

// fetchedRecord returns the element that an Expire has found on a disk or at another node, and that
// memory had no room for. It is zero if there is none, or a range tombstone covers it.
func (r *Region) fetchedRecord(c *cache.Command) record {
	if c.SeenAttr == nil || r.ranges.verdictOn(c.Key, c.SeenAttr.Tags, c.Stamp) != keep {
		return record{}
	}
	return record{
		Element: cache.Element{Key: c.Key, Value: c.Value, Attr: c.SeenAttr, Stamp: c.Stamp, Accessed: c.Accessed},
		shared:  r.mode.Replicated() && c.SeenAttr.Lateral,
	}
}

// storeLifetime stores and publishes an element with a new lifetime. Peers get it only if they
// hold the element; a remote tier always does.
func (r *Region) storeLifetime(c *cache.Command, w *write, rec *record) {
	prev := &w.prev
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: rec.Key, Caller: c.Caller, More: c.More}
	onServer := r.hasRemote && !r.mode.Replicated()
	wasHeld := w.found || !foreign(c)
	if !rec.shared && wasHeld && !onServer {
		put.Origin = cache.LocalOnly
	}
	shorter := r.mode.Replicated() && w.found && r.lifeEnd(&rec.Element) < r.lifeEnd(&prev.Element)
	rec.shortensLife = prev.shortensLife || shorter
	delta := rec.emptyDelta()
	if !w.found {
		delta = nil // peers have evicted it, too
	}
	r.sendPut(&put, rec, rec.sharedStamp(), delta)
	if r.mode.Replicated() {
		r.updateDigest(prev, rec)
	}
	r.commit(&put, w, rec)
}

// mergeLifetime merges the lifetime that a peer's put brings with that of the element held here.
// If the put has the newer value, c gets the later lifetime. done is whether nothing else of the
// put is to be applied, stored whether its lifetime was.
func (r *Region) mergeLifetime(c *cache.Command, w *write) (done, stored bool) {
	if !r.mergesLifetimes(c, w) {
		return false, false
	}
	prev := &w.prev
	incoming := cache.Element{Key: c.Key, Attr: c.Attr, Stamp: c.Stamp}
	if mutant.Off(mutant.LifetimeCarriesNoValue) && incoming.LaterLife(&prev.Element) {
		c.Stamp = successor(prev.Stamp)
		return false, false
	}
	if prev.Stamp.Before(c.Stamp) {
		if !restarts(c.Attr, prev.Attr) && w.live {
			c.Attr = incoming.JoinLife(&prev.Element)
		}
		return false, false
	}
	olderValue := c.Stamp.Before(prev.Stamp)
	if olderValue && restarts(prev.Attr, c.Attr) {
		return false, false
	}
	wins := incoming.LaterLife(&prev.Element) && !mutant.Off(mutant.LaterLifetimeWins)
	if wins {
		wins = r.clock.Observe(w.now, cache.Stamp{Time: incoming.LifeTime()})
	}
	if !wins {
		// An Expire that comes late for a newer value is no concurrent write.
		isExpire := incoming.LifeTime() > incoming.Stamp.Time
		return olderValue && isExpire, false
	}
	rec := *prev
	rec.Attr = prev.Attr.WithLife(&incoming)
	r.storeLifetime(c, w, &rec)
	if !rec.live(w.logTime) {
		r.expireLocked(&write{now: w.logTime, hash: w.hash, prev: rec, found: true})
	}
	return true, true
}

// mergesLifetimes reports whether a put and the element that it meets each have a replicated
// lifetime. Collections merge theirs in joinCollections.
func (r *Region) mergesLifetimes(c *cache.Command, w *write) bool {
	if !r.mode.Replicated() || !fromPeer(c.Origin) || c.Attr == nil {
		return false
	}
	prev := &w.prev
	if !w.found || prev.State != cache.Live {
		return false
	}
	return prev.shared && prev.hidden == nil && !isCollection(&prev.Value)
}

// restarts reports whether a write has started the same lifetime again that an older one came
// with, the region's. The older one then has none to give.
func restarts(newer, older *cache.Attributes) bool {
	return newer.LifeFrom == cache.OwnLife && older.LifeFrom == 0 && sameLife(newer, older)
}
