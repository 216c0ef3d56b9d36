// SPDX-License-Identifier: Apache-2.0

package region

import (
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
// precondition in inplace_guards.go fails, nothing has changed, and the caller takes the general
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
		u.region.invalidations.add(u.hash, u.now)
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
