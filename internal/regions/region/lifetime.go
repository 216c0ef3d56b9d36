// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// setTTL is Op Expire: it gives a live element another lifetime.
func (r *Region) setTTL(now int64, c *cache.Command) cache.Reply {
	hash := r.mem.Hash(c.Key)
	turn := r.clock.Begin()
	r.mem.Lock(hash)
	rep := r.setTTLLocked(now, c, hash)
	if r.tiered.Load() && rep.Found && !rep.Conflict {
		r.invalidations.add(hash, now) // a copy that is being read from a tier has the former lifetime
	}
	r.clock.End(turn)
	r.mem.Unlock(hash)
	r.mem.Evict() // the element may not have been in memory
	return rep
}

func (r *Region) setTTLLocked(now int64, c *cache.Command, hash uint64) cache.Reply {
	var w store.Write
	r.beginWrite(&w, now, c.Key, hash)
	rec := w.Prev
	if isForeign(c) && !w.Live && w.Prev.Stamp.Before(c.Stamp) {
		rec = r.fetchedRecord(c)
	}
	live := rec.Attr != nil && rec.Live(now)
	otherAttr := live && c.SeenAttr != nil && *rec.Attr != *c.SeenAttr
	if r.conflicts(c, &w) || otherAttr {
		return cache.Reply{Conflict: true, Found: w.Live, Element: w.Prev.Element, Stamp: w.Prev.Stamp}
	}
	if !live {
		return cache.Reply{}
	}
	life := cache.Element{Stamp: r.clock.Next(now)}
	life.Attr = r.attrs.Of(c.Attr)
	rec.Attr = rec.Attr.WithLife(&life)
	rec.Accessed = max(rec.Accessed, now)

	own := cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller, More: c.More}
	replicated := r.mode.Replicated() && rec.Shared
	if replicated && r.settings.HasLegacy() && rec.Collection() == nil {
		// That peer takes a lifetime only with a newer value.
		attr := *rec.Attr
		attr.LifeFrom = 0
		own.Op = cache.Put
		own.Value, own.Attr = rec.Value, &attr
		rep, _ := r.putLocked(now, &own, hash)
		rep.Found = true
		return rep
	}
	w.Live = true                                    // for watchers, also if the element was outside memory
	if members := rec.Collection(); members != nil { // the other copies merge the change
		rec.Value = members.Versioned().Value()
	}
	r.storeTTL(&own, &w, &rec)
	return cache.Reply{Found: true, Stamp: rec.Stamp}
}

// fetchedRecord returns the element that an Expire has found on a disk or at another node, and that
// memory had no room for. It is zero if there is none, or a range tombstone covers it.
func (r *Region) fetchedRecord(c *cache.Command) store.Record {
	if c.SeenAttr == nil || r.Merge().Covers(c.Key, c.SeenAttr.Tags, c.Stamp) {
		return store.Record{}
	}
	return store.Record{
		Element: cache.Element{Key: c.Key, Value: c.Value, Attr: c.SeenAttr, Stamp: c.Stamp, Accessed: c.Accessed},
		Shared:  r.mode.Replicated() && c.SeenAttr.Lateral,
	}
}

// storeTTL stores and publishes an element with a new lifetime. Peers get it only if they
// hold the element; a remote tier always does.
func (r *Region) storeTTL(c *cache.Command, w *store.Write, rec *store.Record) {
	prev := &w.Prev
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: rec.Key, Caller: c.Caller, More: c.More}
	onServer := r.hasRemote && !r.mode.Replicated()
	wasHeld := w.Found || !isForeign(c)
	if !rec.Shared && wasHeld && !onServer {
		put.Origin = cache.LocalOnly
	}
	shorter := r.mode.Replicated() && w.Found && store.LifeEnd(&rec.Element) < store.LifeEnd(&prev.Element)
	rec.ShortensLife = prev.ShortensLife || shorter
	delta := rec.EmptyDelta()
	if !w.Found {
		delta = nil // peers have evicted it, too
	}
	r.aux.sendPut(&put, rec, rec.SharedStamp(), delta)
	if r.mode.Replicated() {
		r.Merge().UpdateDigest(prev, rec)
	}
	r.commit(&put, w, rec)
}
