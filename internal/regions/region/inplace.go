// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Most puts in a replicated region either add a key, or replace the bytes of a live element whose
// version the writer knew. The rules for merges, TTLs and tombstones do not apply to such puts, so
// the entry is written in place, with one lookup and without copying the command or element. If a
// precondition fails, nothing has changed, and the caller takes the general
// path (putLocked). TestInPlaceAsPut checks that both paths give the same result.

// An inPlaceWrite is the state of one write on the in-place path. The key's shard must stay locked
// while it is in use.
type inPlaceWrite struct {
	store.Cursor
	region      *Region
	hash        uint64 // of the key
	clockTicket uint64 // result of Clock.Begin; send passes it to Clock.End
	now         int64
	more        bool // more changes follow at once; see cache.Command.More
}

// A changeLog is an auxiliary that copies what it needs during Append, and retains neither the
// change nor the bytes of its value.
type changeLog interface{ Append(*cache.Change) }

// A shardState is the in-place path's state for one shard of the table. It is guarded by the shard
// lock.
type shardState struct {
	change   *cache.Change              // reused by send; nil before its first call
	deferred map[string]*deferredChange // patched values not yet logged, by key; nil if empty
}

func (r *Region) shard(hash uint64) *shardState { return &r.shards[r.mem.ShardOf(hash)] }

// PutBytes tries to perform an application's Put on the in-place path. It retains none of its
// arguments. If it returns false, nothing has changed, and the caller must use Apply.
func (r *Region) PutBytes(now int64, key, value string, attr *cache.Attributes, more bool) bool {
	var whole string
	if len(value) > store.MaxPrivate && r.InPlace() { // Copy a long value before taking the shard lock.
		whole = borrow.Join(key, value)
		value = whole[len(key):]
	}
	var u inPlaceWrite
	locked := u.begin(r, now, key, more)
	if !locked {
		return false
	}
	ok := u.canPut(key, len(key)+len(value), attr)
	if ok {
		u.put(key, value, whole, nil, attr)
	}
	u.end(ok)
	return ok
}

// putInPlace tries to apply a put on the in-place path. If ok is false, nothing has changed. The
// caller must hold the shard lock, and must do the bookkeeping of inPlaceWrite.end itself.
func (r *Region) putInPlace(now int64, c *cache.Command, hash uint64) (stamp cache.Stamp, ok bool) {
	if !r.InPlace() {
		return stamp, false
	}
	if c.Op != cache.Put {
		return stamp, false // PutIfAbsent must return the existing element, and Update is rare.
	}
	u := inPlaceWrite{region: r, hash: hash, now: now, more: c.More}
	u.Seek(r.mem, c.Key, hash)
	if !u.Absent() {
		stamp = u.Entry.Stamp()
	}
	if c.Seen != nil && *c.Seen != stamp {
		return stamp, false // The reply to a conflict must include the element.
	}
	if isForeign(c) {
		return c.Stamp, u.receive(c)
	}
	if c.Origin != cache.Application {
		return stamp, false // A LocalOnly write hides the replicated version and is not sent.
	}
	if c.Value.Form != cache.FormBytes {
		// This path stores only plain bytes. Hashes and collections must be merged with the stored
		// value.
		return stamp, false
	}
	if !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return stamp, false
	}
	u.put(c.Key, c.Value.Bytes, c.Whole, c.Value.Held, c.Attr)
	u.noteDependent(collection.Dependency{Kind: c.Depends}, stamp)
	return u.Entry.Stamp(), true
}

// noteDependent records the write just made for collision detection, if it depended on the previous
// value. read is the stamp of that value.
func (u *inPlaceWrite) noteDependent(d collection.Dependency, read cache.Stamp) {
	if d.Kind != cache.Independent {
		u.region.collisions.NoteDependent(u.hash, d, read, u.Entry.Stamp())
	}
}

// begin locks the key's shard and finds its entry. It returns false, with no lock held, if the
// region does not allow in-place writes. If it returns true, the caller must call end.
func (u *inPlaceWrite) begin(r *Region, now int64, key string, more bool) (locked bool) {
	if !r.InPlace() {
		return false
	}
	u.region = r
	u.now = now
	u.more = more
	u.hash = r.mem.Hash(key)
	r.mem.Lock(u.hash)
	// Check again under the lock: a watcher may have subscribed, and read the key, since the check
	// above.
	if r.watchers.Want(store.Keys) {
		r.mem.Unlock(u.hash)
		return false
	}
	u.Seek(r.mem, key, u.hash)
	return true
}

// end finishes a write. If a value was stored, it invalidates the key's loads in progress and
// notifies its watchers. It then unlocks the shard and evicts.
func (u *inPlaceWrite) end(stored bool) {
	if stored {
		u.region.invalidations.Add(u.hash, u.now)
		u.CountPut()
		u.region.watchers.NotifyKey(u.Entry.Key())
	}
	u.region.mem.Unlock(u.hash)
	u.region.mem.Evict()
}

// put adds or overwrites a string value. The caller must have checked canPut. whole is
// cache.Command.Whole, and object is the Go value for cache.Value.Held.
func (u *inPlaceWrite) put(key, value, whole string, object any, attr *cache.Attributes) {
	if !u.Absent() {
		u.overwrite(value, whole, object)
		return
	}
	r := u.region
	var rec store.Record
	rec.Whole = whole
	rec.Value.Held = object
	rec.Attr = r.attrs.Of(attr)
	rec.Stamp = u.nextStamp()
	rec.Accessed = u.now
	rec.Key, rec.Value.Bytes, rec.Shared = key, value, true
	u.Put(&rec, u.now)
	r.Merge().ReplaceInDigest(u.Entry.Key(), cache.Stamp{}, rec.Stamp)
	u.send(cache.Stamp{})
}

// overwrite replaces the entry's bytes, gives it a new stamp of this node, and logs the change.
func (u *inPlaceWrite) overwrite(value, whole string, object any) {
	replaced := u.Entry.Stamp()
	stamp := u.nextStamp()
	u.SetBytes(value, whole, object)
	u.setStamp(stamp, u.now)
	u.send(replaced)
}

// receive applies a peer's put if it directly replaces the version stored here, and reports whether
// it did.
func (u *inPlaceWrite) receive(c *cache.Command) (stored bool) {
	accessed := merge.LastAccessOf(u.now, c)
	if !u.canReceive(c, accessed) {
		return false
	}
	// This check comes last because it has a side effect: it advances the clock.
	followed := u.region.clock.Observe(u.now, c.Stamp)
	if !followed {
		return false // The writer's clock is too far ahead; the general path rejects the put.
	}
	u.SetBytes(c.Value.Bytes, c.Whole, c.Value.Held)
	u.setStamp(c.Stamp, accessed)
	u.region.journal.changedInPlace(u.Entry)
	return true
}

// setStamp sets the entry's stamp and access time, and updates the digest.
func (u *inPlaceWrite) setStamp(stamp cache.Stamp, accessed int64) {
	before := u.Entry.SharedVersion()
	u.Restamp(stamp, accessed, u.now)
	u.region.Merge().ReplaceInDigest(u.Entry.Key(), before, u.Entry.SharedVersion())
}

// nextStamp returns the stamp for a write by this node. The caller must then call send. Until then,
// peers are not told that this node has logged everything up to that stamp, so they purge no
// tombstone that is newer than the write.
func (u *inPlaceWrite) nextStamp() cache.Stamp {
	u.clockTicket = u.region.clock.Begin()
	return u.region.clock.Next(u.now)
}

// send appends the entry to the journal and the log, and ends the write that nextStamp began.
func (u *inPlaceWrite) send(replaced cache.Stamp) {
	r, e, s := u.region, u.Entry, u.region.shard(u.hash)
	r.journal.changedInPlace(e)
	if s.deferred != nil {
		r.sendDeferred(e.Key(), u.hash)
	}
	if s.change == nil {
		s.change = new(cache.Change)
	}
	c := s.change
	*c = journal.PutOf(e, borrow.Lend(e.Bytes()))
	c.Region, c.Replaced, c.More, c.Element.Accessed = r.settings.Name, replaced, u.more, u.now
	r.log.Append(c)
	borrow.Revoke(c.Element.Value.Bytes)
	// Clear the strings so that the reused change does not keep them from being garbage collected.
	c.Element.Key, c.Element.Value.Bytes = "", ""
	r.clock.End(u.clockTicket)
}

// These functions hold the preconditions of the in-place path. The comment on each check says what the
// general path would do in that case that the in-place path cannot. The checks have no side
// effects.

// InPlace reports whether the region currently allows in-place writes. It returns false while
// writes are being watched, because the in-place path creates no events.
func (r *Region) InPlace() bool { return r.log != nil && !r.watchers.Want(store.Keys) }

// holdsOrdinary reports whether the entry is a live, replicated string for which a write only has
// to change the bytes and the stamp.
func (u *inPlaceWrite) holdsOrdinary() bool {
	e := u.Entry
	if e == nil || !e.HasValue() {
		// Overwriting a tombstone moves the entry to another eviction heap and changes the table's
		// counters. It may also require a merge with a removed hash.
		return false
	}
	if e.Form() != cache.FormBytes {
		return false // The in-place path never changes the form of a value.
	}
	if e.Hidden() != nil {
		// A local value hides a replicated version, which would have to be removed from the digest.
		return false
	}
	if !e.IsShared() {
		return false // a local value is not in the digest, and a write would not be sent
	}
	a := e.Attr()
	if !a.Lateral {
		// The element came from a peer, but a write with its attributes must stay local.
		return false
	}
	if !a.Written.IsZero() {
		// The element got its stamp from a merge of hashes, and Written holds its original stamp. A
		// new write must not inherit that.
		return false
	}
	// Leave an expired element to the general path. Its expiry must be reported, and the write must
	// neither build on its value nor tell peers that it replaces that version.
	return a.Eternal || !e.Expired(u.now)
}

// fits reports whether an element of size bytes can be stored. The general path rejects an element
// larger than MaxValue, and immediately evicts one larger than MaxBytes instead of evicting
// everything else.
func (u *inPlaceWrite) fits(size int) bool {
	limit := u.region.settings.MaxBytes
	return size <= cache.MaxValue && (limit <= 0 || int64(size) <= limit)
}

// hasAttr reports whether the entry's attributes equal attr, or the region's defaults if attr is
// nil. Different attributes would have to be stored, might shorten the TTL
// (store.Record.ShortensLife), and might lose the merge against the current TTL.
func (u *inPlaceWrite) hasAttr(attr *cache.Attributes) bool {
	attr = cmp.Or(attr, u.region.attrs.Default)
	return u.Entry.Attr() == attr || *u.Entry.Attr() == *attr
}

// hasKeptTTLAttr reports whether the entry already has the attributes that a TTL-preserving write
// would give it: the region's defaults, plus the element's own TTL if it has one.
func (u *inPlaceWrite) hasKeptTTLAttr() bool {
	a, own := u.Entry.Attr(), u.region.attrs.Default
	if a == u.region.attrs.Kept {
		return true
	}
	if a.LifeFrom <= cache.OwnLife {
		// The TTL counts from the element's stamp. The write changes the stamp, so it must store a
		// different LifeFrom.
		return false
	}
	if a.Eternal || store.SameTTL(a, own) {
		// The element has no TTL of its own, so the write must apply the region's TTL.
		return false
	}
	return store.SameApartFromTTL(a, own) // Otherwise the write must reset the tags, size and permissions.
}

// canPut reports whether put may store an element whose key and value total size bytes.
func (u *inPlaceWrite) canPut(key string, size int, attr *cache.Attributes) bool {
	if !u.fits(size) {
		return false
	}
	if u.Absent() {
		return u.canAdd(key, attr) && !u.MayHaveNoRoom(size, attr)
	}
	return u.holdsOrdinary() && u.hasAttr(attr)
}

// canAdd reports whether an absent key may be added in place with the given attributes.
func (u *inPlaceWrite) canAdd(key string, attr *cache.Attributes) bool {
	r := u.region
	if r.settings.MaxObjects == 0 {
		return false // The region keeps nothing in memory, and only Table.Store handles that.
	}
	if !store.IsOrdinaryKey(key) {
		// PutBytes skips store.Check, so let Apply validate the key and return any error.
		return false
	}
	if attr == nil {
		return true
	}
	if attr.Tags != "" {
		return false // Tags also need store.Check.
	}
	if attr.Lateral != r.attrs.Default.Lateral {
		return false // in a replicated region the value would have to stay local
	}
	// Leave these to the general path (putOwn), which may rewrite LifeFrom, includes it in the
	// digest, and clears Written.
	return attr.LifeFrom == 0 && attr.Written.IsZero()
}

// canRewrite reports whether a patch can leave the entry with the attributes of a TTL-preserving
// write.
func (u *inPlaceWrite) canRewrite() bool {
	// The patch replaces the default attributes with Attributes.Kept.
	return u.hasKeptTTLAttr() || u.Entry.Attr() == u.region.attrs.Default
}

// canReceive reports whether a peer's put directly replaces the entry's version and has not
// expired.
//
// Range tombstones need no check. If one covers the put, it also covers the older entry. Its sweep
// of the table has then either removed that entry already, or will still find the new version.
func (u *inPlaceWrite) canReceive(c *cache.Command, accessed int64) bool {
	if c.Origin != cache.FromLateral {
		return false // Only a change from a peer's log says which version it replaced.
	}
	if c.Value.Form != cache.FormBytes || !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) || u.Absent() {
		return false
	}
	e := u.Entry
	if c.Replaced != e.Stamp() {
		// The peer replaced a different version. Either its write is concurrent, and must be
		// counted and merged, or a change in between is missing here.
		return false
	}
	if !e.Stamp().Before(c.Stamp) {
		return false // This is a duplicate or an Expire, so the value must not change.
	}
	return !e.Attr().Expired(c.Stamp.UnixMilli(), accessed, u.now) // An expired put may have to be applied as a removal.
}
