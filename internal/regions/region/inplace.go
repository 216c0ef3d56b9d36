// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strconv"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// Most writes add a key, or change a live element that their writer knew and keep its attributes.
// None of the rules for merges, lifetimes and tombstones applies then, so the entry is written in
// place, with one lookup and no copy of a command or an element. inplace_guards.go has the
// preconditions. If one fails, the functions here return false, having changed nothing, and the
// caller takes the general path (putLocked). TestInPlaceAsPut compares the two.

// An update is one write in place. The shard is locked for as long as the update is used.
type update struct {
	store.Cursor
	region *Region
	hash   uint64 // of the key
	turn   uint64 // of the clock, from nextStamp to send; only in a replicated region
	now    int64
	more   bool // see cache.Command.More
}

// A changeLog is an auxiliary that keeps neither a change nor the bytes of its value, but copies
// what it needs.
type changeLog interface{ Append(*cache.Change) }

// scratch has what an update would otherwise allocate. It belongs to the holder of the shard's
// write lock.
type scratch struct {
	change cache.Change
	digits [maxDigits]byte
	editor Editor
	patch  []byte                 // the effect of a Patch
	before []byte                 // the value before a Patch without Spans
	flat   *collection.FlatEditor // nil until a flat hash is edited
}

// maxDigits is the length of the longest int64 in decimal.
const maxDigits = len("-9223372036854775808")

// A shardState is what the in-place path keeps for a shard of the table, under its lock.
type shardState struct {
	scratch *scratch           // nil until an update needs it
	unsent  map[string]*unsent // by key; nil if empty
}

func (r *Region) shard(hash uint64) *shardState { return &r.shards[r.mem.ShardOf(hash)] }

func (u *update) scratch() *scratch { return u.region.scratchOf(u.hash) }

func (r *Region) scratchOf(hash uint64) *scratch {
	s := r.shard(hash)
	if s.scratch == nil {
		s.scratch = new(scratch)
	}
	return s.scratch
}

// PutBytes is a Put by the application, in place. It keeps none of its arguments. If it returns
// false it has done nothing, and the caller must use Apply.
func (r *Region) PutBytes(now int64, key, value string, attr *cache.Attributes, more bool) bool {
	var whole string
	if len(value) > store.MaxPrivate && r.InPlace() { // too long to copy under the lock
		whole = borrow.Join(key, value)
		value = whole[len(key):]
	}
	var u update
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

// SwapBytes is PutBytes for a key that holds an expected text, which makes the write a dependent one.
func (r *Region) SwapBytes(now int64, key, expected, value string, attr *cache.Attributes, more bool) bool {
	var u update
	locked := u.begin(r, now, key, more)
	if !locked {
		return false
	}
	ok := u.canSwap(key, expected, value, attr)
	if ok {
		read := u.Entry.Stamp()
		u.CountHit()
		u.overwrite(value, "", nil)
		u.noteDependent(collection.Dependency{Kind: cache.Locks}, read)
	}
	u.end(ok)
	return ok
}

// Count replaces a text by the decimal number that next makes of it, and keeps its lifetime. next
// runs under the shard's lock and must not keep the text. If Count returns false it has done
// nothing: next has returned false, or the caller must use Apply.
func (r *Region) Count(now int64, key string, more bool, next func(old string) (n int64, ok bool)) bool {
	var u update
	locked := u.begin(r, now, key, more)
	if !locked {
		return false
	}
	if !u.canCount(key) {
		u.end(false)
		return false
	}
	old := borrow.Lend(u.Entry.Bytes())
	n, ok := next(old)
	borrow.Revoke(old)
	if ok {
		read := u.Entry.Stamp()
		u.rewrite(strconv.AppendInt(u.scratch().digits[:0], n, 10))
		u.noteDependent(collection.Dependency{Kind: cache.Increments}, read)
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
	u := update{region: r, hash: hash, now: now, more: c.More}
	u.Seek(r.mem, c.Key, hash)
	if !u.Absent() {
		stamp = u.Entry.Stamp()
	}
	if c.Seen != nil && *c.Seen != stamp {
		return stamp, false // a conflict is answered with the element
	}
	if foreign(c) {
		return c.Stamp, u.receive(c)
	}
	if c.Origin != cache.Application {
		return stamp, false // a local write hides the replicated version, and is not sent
	}
	if c.Value.Form != cache.FormBytes {
		return stamp, false // hashes are joined, collections edited, and update.put stores no other form
	}
	if c.Depends == cache.Appends && len(c.Value.Bytes) >= minPatched {
		return stamp, false // a patch leaves out the padding
	}
	if r.countsFromCommand(c) {
		return stamp, false // its attributes depend on its stamp
	}
	if !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return stamp, false
	}
	u.put(c.Key, c.Value.Bytes, c.Whole, c.Value.Held, c.Attr)
	u.noteDependent(collection.Dependency{Kind: c.Depends}, stamp)
	return u.Entry.Stamp(), true
}

// NoteDependent follows a write of the entry, which had the version read.
func (u *update) noteDependent(d collection.Dependency, read cache.Stamp) {
	if d.Kind != cache.Independent {
		u.region.collisions.NoteDependent(u.hash, d, read, u.Entry.Stamp())
	}
}

// begin locks the shard of a key and finds its entry, if the region allows changes in place. Then
// end must follow.
func (u *update) begin(r *Region, now int64, key string, more bool) (locked bool) {
	if !r.InPlace() {
		return false
	}
	u.region = r
	u.now = now
	u.more = more
	u.hash = r.mem.Hash(key)
	r.mem.Lock(u.hash)
	if r.watchers.Watched() { // a watcher may have come, and read the key, since the unlocked check
		r.mem.Unlock(u.hash)
		return false
	}
	u.Seek(r.mem, key, u.hash)
	return true
}

// end unlocks the shard, and evicts.
func (u *update) end(stored bool) {
	if stored {
		u.region.invalid.add(u.hash, u.now)
		u.CountPuts(1)
		u.region.watchers.notifyKey(u.Entry.Key())
	}
	u.region.mem.Unlock(u.hash)
	u.region.mem.Evict()
}

// put stores bytes, if canPut allows it. whole is that of cache.Command, object the Go value.
func (u *update) put(key, value, whole string, object any, attr *cache.Attributes) {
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
	rec.Shared = r.mode.Replicated()

	u.Insert(&rec, key, value, u.hash)
	if rec.Shared {
		r.merge.ReplaceInDigest(rec.Key, cache.Stamp{}, rec.Stamp)
	}
	u.send(cache.Stamp{}, rec.Value.Bytes)
}

// overwrite replaces the bytes of the entry by a write of this node.
func (u *update) overwrite(value, whole string, object any) {
	replaced := u.Entry.Stamp()
	stamp := u.nextStamp()
	u.SetBytes(value, whole, object)
	u.restamp(stamp, u.now, 0, 0)
	u.send(replaced, u.Entry.Bytes())
}

// rewrite stores bytes that were computed from the old ones, if canRewrite allows it. They are in
// the shard's scratch, and not empty.
func (u *update) rewrite(value []byte) {
	u.CountEdits(1)
	u.KeepLife()
	u.overwrite(borrow.String(value), "", nil)
	borrow.Release(value)
}

// receive applies a peer's put, if that directly follows the version held here.
func (u *update) receive(c *cache.Command) (stored bool) {
	r := u.region
	accessed := merge.LastAccessOf(u.now, c)
	if !u.canReceive(c, accessed) {
		return false
	}
	delta, isDelta := c.Value.Held.(*collection.Delta)
	if isDelta && !u.canMergeDelta(c.Key, delta) {
		return false
	}
	if !isDelta && !u.canReplaceValue(c) {
		return false
	}
	// This comes last because it is the only precondition that changes something.
	followed := r.clock.Observe(u.now, c.Stamp)
	if !followed {
		return false // the writer's clock is too far ahead, and the merge refuses the put
	}
	if isDelta {
		u.mergeDelta(delta, c.Stamp, max(accessed, u.Entry.LastAccess()))
	} else {
		u.SetBytes(c.Value.Bytes, c.Whole, c.Value.Held)
		u.restamp(c.Stamp, accessed, 0, 0)
	}
	if isDelta && r.journal != nil {
		r.journal.changedInPlace(u.Entry, delta.Encode())
	} else {
		r.journal.changedInPlace(u.Entry, c.Value.Bytes)
	}
	return true
}

func (u *update) mergeDelta(d *collection.Delta, stamp cache.Stamp, accessed int64) {
	arrived := u.region.clock.Reached(u.now)
	c := u.OwnCollection()
	checksum := c.Checksum()
	u.region.members.Apply(c, d, arrived)
	u.CollectionChanged()
	u.restamp(stamp, accessed, checksum, c.Checksum())
}

// restamp gives the entry the stamp of its new value, and brings the digest up to date. The checksums
// are those of a collection, else 0.
func (u *update) restamp(stamp cache.Stamp, accessed int64, oldChecksum, newChecksum uint64) {
	old := u.Entry.Stamp()
	u.Restamp(stamp, accessed, u.now)
	if u.Entry.IsShared() {
		u.replaceInDigest(old, oldChecksum, newChecksum)
	}
}

// replaceInDigest follows a change of a shared entry, which had the stamp old. It computes
// cache.Element.Version of both versions, without making elements.
func (u *update) replaceInDigest(old cache.Stamp, oldChecksum, newChecksum uint64) {
	e := u.Entry
	stamp := e.Stamp()
	if e.Attr().LifeFrom > cache.OwnLife {
		old = cache.VersionOf(old, e.Attr(), cache.Live)
		stamp = cache.VersionOf(stamp, e.Attr(), cache.Live)
	}
	old.Node ^= cache.NodeID(oldChecksum)
	stamp.Node ^= cache.NodeID(newChecksum)
	u.region.merge.ReplaceInDigest(e.Key(), old, stamp)
}

// nextStamp begins a write of this node. send must follow: until then the clock settles no later
// time, so no tombstone is purged.
func (u *update) nextStamp() cache.Stamp {
	if u.region.mode.Replicated() {
		u.turn = u.region.clock.Begin()
	}
	return u.region.clock.Next(u.now)
}

// send appends the entry to the log, with its bytes or an encoded delta as the value, and ends the
// write that nextStamp began.
func (u *update) send(replaced cache.Stamp, value string) {
	r, e := u.region, u.Entry
	if len(value) > changelog.PartSize && e.Form() == cache.FormBytes && r.SequentialFor(len(value)) {
		u.sendEffect(effect{bytes: value})
		return
	}
	r.journal.changedInPlace(e, value)
	if !e.IsShared() { // the region is not replicated: see holdsOrdinary
		return
	}
	if r.shard(u.hash).unsent != nil {
		r.sendUnsent(e.Key(), u.hash)
	}
	c := &u.scratch().change
	c.Op = cache.Put
	c.Region = r.settings.Name
	c.Replaced = replaced
	c.More = u.more
	el := &c.Element
	el.Key = e.Key()
	el.Value.Bytes = borrow.Lend(value)
	el.Value.Form = e.Form()
	el.Attr = e.Attr()
	el.Stamp = e.Stamp()
	el.Accessed = u.now
	r.log.Append(c)
	borrow.Revoke(el.Value.Bytes)
	el.Key, el.Value.Bytes = "", "" // else the scratch would keep them from the garbage collector
	r.clock.End(u.turn)
}
