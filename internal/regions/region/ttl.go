// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// setTTL executes cache.Expire, which changes the TTL of a live element.
func (r *Region) setTTL(now int64, c *cache.Command) cache.Reply {
	hash := r.mem.Hash(c.Key)
	turn := r.clock.Begin()
	r.mem.Lock(hash)
	rep := r.setTTLLocked(now, c, hash)
	if r.tiered && rep.Found && !rep.Conflict {
		// Invalidate fetches in progress, because the copy in a tier has the old TTL.
		r.invalidations.Add(hash, now)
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

// Expire drops the element under key if it has expired.
func (r *Region) Expire(now int64, key string) { r.mem.Expire(now, key) }

// onExpiry implements store.Hooks.Expire. It removes an expired element, or at most maxFields
// expired fields of a hash. Peers and remote tiers are not notified, because they know the same
// TTLs.
func (r *Region) onExpiry(now int64, key string, hash uint64, maxFields int) {
	r.sendDeferred(key, hash)
	u := inPlaceWrite{region: r, hash: hash, now: now}
	u.Seek(r.mem, key, hash)
	switch {
	case !u.Live():
	case u.Entry.Expired(now):
		r.expireLocked(&store.Write{Now: now, Hash: hash, Prev: u.Entry.Record(), Found: true})
	case u.Entry.FieldsDue(now):
		u.expireFields(maxFields)
	}
}

// expireLocked removes the expired element w.Prev from memory and disks, and notifies the watchers.
// The shard must be locked.
func (r *Region) expireLocked(w *store.Write) {
	r.mem.NoteExpiry(w.Now)
	rec := &w.Prev
	if rec.Hidden != nil {
		r.forgetLocally(w)
	} else {
		r.dropExpired(w)
	}
	r.aux.dropFromDisks(cache.Remove, rec.Key, rec.Stamp)
	r.notifyGone(cache.Expired, rec)
}

// dropExpired removes the expired element w.Prev from memory, leaving a tombstone if the merge
// layer needs one.
func (r *Region) dropExpired(w *store.Write) {
	rec := &w.Prev
	leavesTombstone := r.Merge().ExpiryLeavesTombstone(w.Now, rec)
	if leavesTombstone {
		stamp, written := r.Merge().ExpiryTombstone(rec)
		r.leaveTombstone(w, rec.Key, cache.FromSync, stamp, &cache.Attributes{Written: written})
		return
	}
	r.Merge().RemoveFromDigest(rec)
	r.mem.Drop(rec.Key, w.Hash)
}

// The expired fields of a hash are removed before the hash is read or written, and by
// store.Table.ExpireFields. Peers and tiers are not notified, because they know the same expiry
// times. The element's stamp and last access time do not change.

// expireFields removes up to limit expired fields from a live hash.
func (u *inPlaceWrite) expireFields(limit int) {
	r := u.region
	r.mem.NoteExpiry(u.now)
	expiry := u.Collection().Expiry(u.now, limit)
	r.mem.CountExpiredFields(expiry.Len())
	if expiry.Len() < u.Collection().Len() {
		u.removeFields(expiry)
	} else {
		r.removeLastFields(&store.Write{Now: u.now, Hash: u.hash, Prev: u.Entry.Record(), Found: true}, expiry)
	}
}

// removeFields removes expired fields in place. At least one field must remain.
func (u *inPlaceWrite) removeFields(expiry *collection.Delta) {
	r, e := u.region, u.Entry
	before := e.SharedVersion()
	r.members().Apply(u.OwnCollection(), expiry, r.clock.Reached(u.now))
	u.CollectionChanged()
	r.Merge().ReplaceInDigest(e.Key(), before, e.SharedVersion())
	if r.watchers.Want(store.Keys) {
		r.watchers.Send(&cache.Event{Kind: cache.Written, Op: cache.Expire, Element: e.Record().Element, Found: true, Origin: cache.LocalOnly})
	}
}

// removeLastFields handles the expiry of all remaining fields of a hash. If the hash is merged with
// peers field by field, it is kept as a tombstone, like any other emptied collection.
func (r *Region) removeLastFields(w *store.Write, expiry *collection.Delta) {
	prev := &w.Prev
	switch {
	case prev.Hidden != nil:
		r.forgetLocally(w)
	case prev.Shared && !prev.Collection().IsPlain():
		rec := *prev
		rec.PurgeAfter = r.clock.Reached(w.Now)
		rec.Value, rec.State = r.members().Merge(prev.Collection(), expiry, rec.PurgeAfter).Value(), cache.Tombstone
		r.Merge().UpdateDigest(prev, &rec)
		r.mem.Store(rec, w.Hash, w.Now)
	default:
		r.Merge().RemoveFromDigest(prev)
		r.mem.Drop(prev.Key, w.Hash)
	}
	r.aux.dropFromDisks(cache.Remove, prev.Key, prev.Stamp)
	r.watchers.NotifyLastFieldExpired(prev.Key, prev.Stamp)
}

// keepFieldTTLs preserves the TTLs of hash fields when a put overwrites the hash with one that is
// encoded as a single string (a flat hash). It does so by converting the put into an edit.
func keepFieldTTLs(c *cache.Command, w *store.Write) {
	if held := w.Prev.Collection(); held != nil && w.Live {
		c.Value = held.KeepingTTLs(c.Value)
	}
}

// forwardTouches returns the table hook that reports reads to the peers that replicate the region,
// or nil if there are no such peers.
func (r *Region) forwardTouches() func(key string, at int64) {
	if !r.mode.Replicated() {
		return nil
	}
	var peers []cache.Toucher
	for _, b := range r.settings.Auxiliaries {
		to, can := b.Aux.(cache.Toucher)
		if can && Fanout(cache.Application, b.Kind, cache.Put, &r.settings.Attr, b.Filters) == SendValue {
			peers = append(peers, to)
		}
	}
	if len(peers) == 0 {
		return nil
	}
	return func(key string, at int64) {
		r.journal.touched(key, at)
		for _, to := range peers {
			to.Touch(r.settings.Name, key, at)
		}
	}
}

// Touched records that a peer read key at time at, and reports whether that is later than the last
// known access. It can extend the idle timeout of an element, but does not affect removals, local
// values or absolute TTLs.
func (r *Region) Touched(now int64, key string, at int64) bool {
	later := r.mode.Replicated() && r.mem.RecordAccess(now, key, at)
	if later {
		r.journal.touched(key, at)
	}
	return later
}
