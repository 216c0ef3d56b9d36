// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/journal"
	"lateral/internal/storage/store"
)

// Most puts in a replicated region add a key, or replace the bytes of a live element that their writer knew. None of the
// rules for merges, lifetimes and tombstones applies then, so the entry is written in place, with one lookup and no
// copy of a command or an element. If a precondition of inplace_guards.go fails, nothing has changed, and the caller
// takes the general path (putLocked). TestInPlaceAsPut compares the two.

// An inPlaceWrite is one write in place. The shard is locked for as long as the update is used.
type inPlaceWrite struct {
	store.Cursor
	region      *Region
	hash        uint64 // of the key
	clockTicket uint64 // of the clock, from nextStamp to send
	now         int64
	more        bool // see cache.Command.More
}

// A changeLog is an auxiliary that keeps neither a change nor the bytes of its value, but copies
// what it needs.
type changeLog interface{ Append(*cache.Change) }

// A shardState is what the in-place path keeps for a shard of the table, under its lock.
type shardState struct {
	change   *cache.Change              // reused by send; nil before its first call
	deferred map[string]*deferredChange // by key; nil if empty
}

func (r *Region) shard(hash uint64) *shardState { return &r.shards[r.mem.ShardOf(hash)] }

// PutBytes is a Put by the application, in place. It keeps none of its arguments. If it returns
// false it has done nothing, and the caller must use Apply.
func (r *Region) PutBytes(now int64, key, value string, attr *cache.Attributes, more bool) bool {
	var whole string
	if len(value) > store.MaxPrivate && r.InPlace() { // too long to copy under the lock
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

// putInPlace is putLocked for the writes that need no general path. The caller has locked the shard,
// and does what update.end would.
func (r *Region) putInPlace(now int64, c *cache.Command, hash uint64) (stamp cache.Stamp, ok bool) {
	if !r.InPlace() {
		return stamp, false
	}
	if c.Op != cache.Put {
		return stamp, false // PutIfAbsent must answer with the element that it finds; Update is rare
	}
	u := inPlaceWrite{region: r, hash: hash, now: now, more: c.More}
	u.Seek(r.mem, c.Key, hash)
	if !u.Absent() {
		stamp = u.Entry.Stamp()
	}
	if c.Seen != nil && *c.Seen != stamp {
		return stamp, false // a conflict is answered with the element
	}
	if isForeign(c) {
		return c.Stamp, u.receive(c)
	}
	if c.Origin != cache.Application {
		return stamp, false // a local write hides the replicated version, and is not sent
	}
	if c.Value.Form != cache.FormBytes {
		return stamp, false // hashes are joined, collections edited, and update.put stores no other form
	}
	if !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return stamp, false
	}
	u.put(c.Key, c.Value.Bytes, c.Whole, c.Value.Held, c.Attr)
	u.noteDependent(collection.Dependency{Kind: c.Depends}, stamp)
	return u.Entry.Stamp(), true
}

// noteDependent follows a write of the entry, which had the version read.
func (u *inPlaceWrite) noteDependent(d collection.Dependency, read cache.Stamp) {
	if d.Kind != cache.Independent {
		u.region.collisions.NoteDependent(u.hash, d, read, u.Entry.Stamp())
	}
}

// begin locks the shard of a key and finds its entry, if the region allows changes in place. Then
// end must follow.
func (u *inPlaceWrite) begin(r *Region, now int64, key string, more bool) (locked bool) {
	if !r.InPlace() {
		return false
	}
	u.region = r
	u.now = now
	u.more = more
	u.hash = r.mem.Hash(key)
	r.mem.Lock(u.hash)
	if r.watchers.Want(store.Keys) { // a watcher may have come, and read the key, since the unlocked check
		r.mem.Unlock(u.hash)
		return false
	}
	u.Seek(r.mem, key, u.hash)
	return true
}

// end unlocks the shard, and evicts.
func (u *inPlaceWrite) end(stored bool) {
	if stored {
		u.region.invalidations.add(u.hash, u.now)
		u.CountPut()
		u.region.watchers.NotifyKey(u.Entry.Key())
	}
	u.region.mem.Unlock(u.hash)
	u.region.mem.Evict()
}

// put stores bytes, if canPut allows it. whole is that of cache.Command, object the Go value.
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

// overwrite replaces the bytes of the entry by a write of this node.
func (u *inPlaceWrite) overwrite(value, whole string, object any) {
	replaced := u.Entry.Stamp()
	stamp := u.nextStamp()
	u.SetBytes(value, whole, object)
	u.setStamp(stamp, u.now)
	u.send(replaced)
}

// receive applies a peer's put, if that directly follows the version held here.
func (u *inPlaceWrite) receive(c *cache.Command) (stored bool) {
	accessed := merge.LastAccessOf(u.now, c)
	if !u.canReceive(c, accessed) {
		return false
	}
	// This comes last because it is the only precondition that changes something.
	followed := u.region.clock.Observe(u.now, c.Stamp)
	if !followed {
		return false // the writer's clock is too far ahead, and the merge refuses the put
	}
	u.SetBytes(c.Value.Bytes, c.Whole, c.Value.Held)
	u.setStamp(c.Stamp, accessed)
	u.region.journal.changedInPlace(u.Entry)
	return true
}

// setStamp gives the entry the stamp of its new bytes, and brings the digest up to date.
func (u *inPlaceWrite) setStamp(stamp cache.Stamp, accessed int64) {
	before := u.Entry.SharedVersion()
	u.Restamp(stamp, accessed, u.now)
	u.region.Merge().ReplaceInDigest(u.Entry.Key(), before, u.Entry.SharedVersion())
}

// nextStamp begins a write of this node. send must follow: until then the clock settles no later
// time, so no tombstone is purged.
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
	c.Element.Key, c.Element.Value.Bytes = "", "" // else they would be kept from the garbage collector
	r.clock.End(u.clockTicket)
}
