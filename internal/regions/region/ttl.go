// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// setTTL executes cache.Expire, which changes the TTL of a live element.
func (r *Region) setTTL(now int64, c *cache.Command) cache.Reply {
	hash := r.mem.Hash(c.Key)
	turn := r.clock.Begin()
	r.mem.Lock(hash)
	rep := r.setTTLLocked(now, c, hash)
	if r.tiered.Load() && rep.Found && !rep.Conflict {
		// Invalidate fetches in progress, because the copy in a tier has the old TTL.
		r.invalidations.add(hash, now)
	}
	r.clock.End(turn)
	r.mem.Unlock(hash)
	r.mem.Evict() // The command may have brought the element into memory.
	return rep
}

func (r *Region) setTTLLocked(now int64, c *cache.Command, hash uint64) cache.Reply {
	var w store.Write
	r.beginWrite(&w, now, c.Key, hash)
	rec := w.Prev
	// If the element is not in memory, the command may carry the version that the caller fetched.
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
	// The TTL gets a stamp of its own, so that replicas can merge it independently of the value.
	life := cache.Element{Stamp: r.clock.Next(now)}
	life.Attr = r.attrs.Of(c.Attr)
	rec.Attr = rec.Attr.WithLife(&life)
	rec.Accessed = max(rec.Accessed, now)

	own := cache.Command{Origin: c.Origin, Key: c.Key, Caller: c.Caller, More: c.More}
	// Watchers should see an existing key, even if the element was not in memory.
	w.Live = true
	// Use the form with a version per member, because other replicas merge the change.
	if members := rec.Collection(); members != nil {
		rec.Value = members.Versioned().Value()
	}
	r.storeTTL(&own, &w, &rec)
	return cache.Reply{Found: true, Stamp: rec.Stamp}
}

// fetchedRecord builds a record from the element that an Expire command carries. A command carries
// an element if the caller found it on a disk or another node, and it was not kept in memory. The
// record is zero if there is no such element, or a range tombstone covers it.
func (r *Region) fetchedRecord(c *cache.Command) store.Record {
	if c.SeenAttr == nil || r.Merge().Covers(c.Key, c.SeenAttr.Tags, c.Stamp) {
		return store.Record{}
	}
	return store.Record{
		Element: cache.Element{Key: c.Key, Value: c.Value, Attr: c.SeenAttr, Stamp: c.Stamp, Accessed: c.Accessed},
		Shared:  r.mode.Replicated() && c.SeenAttr.Lateral,
	}
}

// storeTTL stores an element whose TTL has changed, and sends it to the auxiliaries. The change
// stays on this node if the element was in memory and is not shared with peers. The exception is a
// region that is not replicated and has a remote tier, which must learn of the new TTL.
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
		// The collection is not in memory, so peers may have evicted it too. Send all of it.
		delta = nil
	}
	r.aux.sendPut(&put, rec, rec.SharedStamp(), delta)
	if r.mode.Replicated() {
		r.Merge().UpdateDigest(prev, rec)
	}
	r.commit(&put, w, rec)
}
