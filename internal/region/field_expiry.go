// SPDX-License-Identifier: Apache-2.0

package region

import (
	"math"

	"github.com/tidwall/btree"

	"lateral/cache"
	"lateral/internal/store/collection"
)

// The expired fields of a hash are removed before it is read or written, and by ExpireFields. Peers and
// tiers are sent nothing: they hold the same deadlines. The element keeps its stamp and its last access.

// A fieldDeadline is the place of a hash in the index of its shard.
type fieldDeadline struct {
	at  int64 // when its first field expires
	key string
}

func (a fieldDeadline) before(b fieldDeadline) bool {
	return a.at < b.at || (a.at == b.at && a.key < b.key)
}

// members returns the collection of an entry, or nil. It must not leave the shard's lock.
func (e *entry) members() *collection.Collection {
	if e.form != cache.FormCollection || e.extra == nil {
		return nil
	}
	c, _ := e.extra.object.(*collection.Collection)
	return c
}

// fieldsDue reports whether the entry is a hash with an expired field.
func (e *entry) fieldsDue(now int64) bool {
	c := e.members()
	return c != nil && c.Due(now)
}

// moveDeadline keeps the index true when the next deadline of a live hash changes; 0 is none.
func (t *table) moveDeadline(s *shard, key string, from, to int64) {
	if from == to {
		return
	}
	if s.deadlines == nil {
		s.deadlines = btree.NewBTreeGOptions(fieldDeadline.before, btree.Options{Degree: 16, NoLocks: true})
	}
	if from == 0 {
		t.timedHashes.Add(1)
	} else {
		s.deadlines.Delete(fieldDeadline{from, key})
	}
	if to == 0 {
		t.timedHashes.Add(-1)
	} else {
		s.deadlines.Set(fieldDeadline{to, key})
	}
}

// indexDeadline adds an entry to the index, or with the sign -1 takes it out.
func (t *table) indexDeadline(s *shard, e *entry, sign int) {
	c := e.members()
	switch {
	case c == nil || !isLive(e.state):
	case sign > 0:
		t.moveDeadline(s, e.key(), 0, c.NextDeadline())
	default:
		t.moveDeadline(s, e.key(), c.NextDeadline(), 0)
	}
}

// FieldStats counts the hashes in memory with a field that expires, and the fields that have expired
// since the start.
func (r *Region) FieldStats() (hashes int, expired uint64) {
	return int(r.mem.timedHashes.Load()), r.mem.expiredFields.Load()
}

// fieldsPerLock bounds for how long ExpireFields keeps the clients of a shard waiting.
const fieldsPerLock = 512

// ExpireFields removes the expired fields of about so many hashes; with a negative number, of all.
// It reports whether any field has a lifetime.
func (r *Region) ExpireFields(now int64, hashes int) (timed bool) {
	if r.mem.timedHashes.Load() == 0 {
		return false
	}
	now = r.horizon(now)
	for i := range r.mem.shards {
		for more := true; more && hashes != 0; {
			more = r.expireEarliest(&r.mem.shards[i], now)
			if more {
				hashes--
			}
		}
	}
	r.mem.evict() // of tombstones
	return true
}

// expireEarliest removes some fields of the first hash in the index of a shard, and reports whether it has.
func (r *Region) expireEarliest(s *shard, now int64) (due bool) {
	s.lock()
	defer s.unlock()
	if s.deadlines == nil {
		return false
	}
	first, found := s.deadlines.Min()
	if !found || first.at > now {
		return false
	}
	r.expireFieldsLocked(now, first.key, hashOf(first.key, r.seed), fieldsPerLock)
	return true
}

// expireAllFields removes the expired fields of a live hash. The caller has locked its shard.
func (r *Region) expireAllFields(now int64, key string, hash uint64) {
	r.expireFieldsLocked(now, key, hash, math.MaxInt)
}

// expireFieldsLocked is expireAllFields for up to so many fields.
func (r *Region) expireFieldsLocked(now int64, key string, hash uint64, limit int) {
	u := update{region: r, shard: r.mem.shard(hash), hash: hash, now: now}
	u.entry, u.slot = u.shard.find(key, uint32(hash))
	if u.entry.expired(now) { // the key has ended as a whole
		r.expireLocked(&write{now: now, hash: hash, prev: u.entry.record(), found: true})
		return
	}
	r.noteExpiry(now)
	expiry := u.collection().Expiry(now, limit)
	r.mem.expiredFields.Add(uint64(expiry.Len()))
	if expiry.Len() < u.collection().Len() {
		u.removeFields(expiry)
	} else {
		r.removeLastFields(&write{now: now, hash: hash, prev: u.entry.record(), found: true}, expiry)
	}
}

// removeFields applies an expiry that leaves a field, in place.
func (u *update) removeFields(expiry *collection.Delta) {
	r, e := u.region, u.entry
	c := u.ownCollection()
	size, checksum := c.Size(), c.Checksum()
	r.applyDelta(c, expiry, r.clock.Reached(u.now))
	r.mem.bytes.Add(int64(c.Size() - size))
	u.reweighEntry(c.Size() - size)
	if e.shared {
		u.replaceInDigest(e.stamp(), checksum, c.Checksum())
	}
	if r.Watched() {
		r.notify(cache.Event{Kind: cache.Written, Op: cache.Expire, Element: e.record().Element, Found: true, Origin: cache.LocalOnly})
	}
}

// removeLastFields applies an expiry that empties a hash. A replica keeps it as a tombstone, like any
// emptied collection.
func (r *Region) removeLastFields(w *write, expiry *collection.Delta) {
	prev := &w.prev
	switch {
	case prev.hidden != nil:
		r.forgetLocally(w)
	case prev.shared:
		rec := *prev
		rec.purgeAfter = r.clock.Reached(w.now)
		rec.Value, rec.State = r.mergeDelta(prev.collection(), expiry, rec.purgeAfter).Value(), cache.Tombstone
		r.updateDigest(prev, &rec)
		r.mem.store(rec, w.hash, w.now)
	default:
		r.mem.drop(prev.Key, w.hash)
	}
	r.dropFromDisks(cache.Remove, prev.Key, prev.Stamp)
	if r.Watched() {
		r.notify(cache.Event{Kind: cache.Expired, Op: cache.Expire, Element: cache.Element{Key: prev.Key, Stamp: prev.Stamp}})
	}
}

// keepFieldLifetimes turns the put of a flat hash over one with lifetimes into an edit that keeps them.
func keepFieldLifetimes(c *cache.Command, w *write) {
	if held := w.prev.collection(); held != nil && w.live {
		c.Value = held.KeepingLifetimes(c.Value)
	}
}
