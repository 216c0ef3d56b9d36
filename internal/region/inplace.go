// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strconv"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/store/collection"
)

// Most writes add a key, or change a live element that their writer knew and keep its attributes.
// None of the rules for merges, lifetimes and tombstones applies then, so the entry is written in
// place, with one lookup and no copy of a command or an element. inplace_guards.go has the
// preconditions. If one fails, the functions here return false, having changed nothing, and the
// caller takes the general path (putLocked). TestInPlaceAsPut compares the two.

// An update is one write in place. The shard is locked for as long as the update is used.
type update struct {
	region   *Region
	shard    *shard
	entry    *entry // of the key; nil if it has none
	slot     uint32 // of entry
	hash     uint64 // of the key
	turn     uint64 // of the clock, from nextStamp to send; only in a replicated region
	now      int64
	members  int64 // membersWeight of the collection, as of ownCollection
	deadline int64 // its NextDeadline then
	more     bool  // see cache.Command.More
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
	flat   *collection.FlatEditor // nil until a flat hash is edited
}

// maxDigits is the length of the longest int64 in decimal.
const maxDigits = len("-9223372036854775808")

func (s *shard) reused() *scratch {
	if s.scratch == nil {
		s.scratch = new(scratch)
	}
	return s.scratch
}

// PutBytes is a Put by the application, in place. It keeps none of its arguments. If it returns
// false it has done nothing, and the caller must use Apply.
func (r *Region) PutBytes(now int64, key, value string, attr *cache.Attributes, more bool) bool {
	var whole string
	if len(value) > maxPrivate && r.InPlace() { // too long to copy under the lock
		whole = key + value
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
		read := u.entry.stamp()
		u.shard.hits.Add(1)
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
	old := borrow.Lend(u.entry.bytes())
	n, ok := next(old)
	borrow.Revoke(old)
	if ok {
		read := u.entry.stamp()
		u.rewrite(strconv.AppendInt(u.shard.reused().digits[:0], n, 10))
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
	u := update{region: r, shard: r.mem.shard(hash), hash: hash, now: now, more: c.More}
	u.entry, u.slot = u.shard.find(c.Key, uint32(hash))
	if !u.absent() {
		stamp = u.entry.stamp()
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
	if r.countsFromCommand(c) {
		return stamp, false // its attributes depend on its stamp
	}
	if !u.canPut(c.Key, len(c.Key)+len(c.Value.Bytes), c.Attr) {
		return stamp, false
	}
	u.put(c.Key, c.Value.Bytes, c.Whole, c.Value.Held, c.Attr)
	u.noteDependent(collection.Dependency{Kind: c.Depends}, stamp)
	return u.entry.stamp(), true
}

// noteDependent follows a write of the entry, which had the version read.
func (u *update) noteDependent(d collection.Dependency, read cache.Stamp) {
	if d.Kind != cache.Independent {
		u.region.noteDependent(u.shard, u.hash, d, read, u.entry.stamp())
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
	u.hash = hashOf(key, r.seed)
	u.shard = r.mem.shard(u.hash)
	u.shard.lock()
	if r.Watched() { // a watcher may have come, and read the key, since the unlocked check
		u.shard.unlock()
		return false
	}
	u.entry, u.slot = u.shard.find(key, uint32(u.hash))
	return true
}

// end unlocks the shard, and evicts.
func (u *update) end(stored bool) {
	if stored {
		u.region.invalid.add(u.hash, u.now)
		u.shard.puts++
		u.region.notifyKey(u.entry.key())
	}
	u.shard.unlock()
	u.region.mem.evict()
}

// put stores bytes, if canPut allows it. whole is that of cache.Command, object the Go value.
func (u *update) put(key, value, whole string, object any, attr *cache.Attributes) {
	if !u.absent() {
		u.overwrite(value, whole, object)
		return
	}
	r := u.region
	var rec record
	private := whole == "" && value != "" && len(key)+len(value) <= maxPrivate
	if private {
		rec.whole = privateCopy(key, value)
	} else {
		rec.whole = joined(key, value, whole)
	}
	rec.Key = rec.whole[:len(key)]
	rec.Value.Bytes = rec.whole[len(key):]
	rec.Value.Held = object
	rec.Attr = r.attributes(attr)
	rec.Stamp = u.nextStamp()
	rec.Accessed = u.now
	rec.shared = r.mode.Replicated()

	u.entry = r.mem.storeAt(u.shard, u.entry, u.slot, &rec, u.hash, u.now)
	if rec.shared {
		r.digest.Add(rec.Key, rec.Stamp)
	}
	if private {
		u.entry.length |= privateBit
	}
	u.send(cache.Stamp{}, rec.Value.Bytes)
}

// overwrite replaces the bytes of the entry by a write of this node.
func (u *update) overwrite(value, whole string, object any) {
	replaced := u.entry.stamp()
	stamp := u.nextStamp()
	u.setBytes(value, whole, object, stamp, u.now)
	u.send(replaced, u.entry.bytes())
}

// rewrite stores bytes that were computed from the old ones, if canRewrite allows it. They are in
// the shard's scratch, and not empty.
func (u *update) rewrite(value []byte) {
	r, e := u.region, u.entry
	u.shard.edits++
	if e.attr == r.attr {
		e.traits = r.mem.traits.get(r.keptAttr, e.writer, extra{})
	}
	u.overwrite(borrow.String(value), "", nil)
	borrow.Release(value)
}

// receive applies a peer's put, if that directly follows the version held here.
func (u *update) receive(c *cache.Command) (stored bool) {
	r := u.region
	accessed := lastAccessOf(u.now, c)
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
		return false // the writer's clock is too far ahead, and admit refuses the put
	}
	if isDelta {
		u.mergeDelta(delta, c.Stamp, max(accessed, u.entry.lastAccess()))
	} else {
		u.setBytes(c.Value.Bytes, c.Whole, c.Value.Held, c.Stamp, accessed)
	}
	if isDelta && r.journal != nil {
		r.journalEntry(u.entry, delta.Encode())
	} else {
		r.journalEntry(u.entry, c.Value.Bytes)
	}
	return true
}

func (u *update) mergeDelta(d *collection.Delta, stamp cache.Stamp, accessed int64) {
	arrived := u.region.clock.Reached(u.now)
	c := u.ownCollection()
	size, checksum := c.Size(), c.Checksum()
	u.region.applyDelta(c, d, arrived)
	u.restamp(stamp, accessed, c.Size()-size, checksum, c.Checksum())
}

// collection returns that of an entry of cache.FormCollection.
func (u *update) collection() *collection.Collection {
	return u.entry.extra.object.(*collection.Collection)
}

// ownCollection returns the collection for a change in place: a fork, if a reader may have it.
func (u *update) ownCollection() *collection.Collection {
	if !u.entry.private() {
		u.entry.extra.object = u.collection().Fork()
		u.entry.length |= privateBit
	}
	u.members, u.deadline = membersWeight(u.collection()), u.collection().NextDeadline()
	return u.collection()
}

// setBytes replaces the value of an entry that is no collection.
func (u *update) setBytes(value, whole string, object any, stamp cache.Stamp, accessed int64) {
	e := u.entry
	before := e.dataLen()
	e.setValue(value, whole)
	if e.extra != nil {
		e.extra.object = object
	} else if object != nil {
		e.traits = u.region.mem.traits.get(e.attr, e.writer, extra{object: object})
	}
	u.restamp(stamp, accessed, e.dataLen()-before, 0, 0)
}

// restamp gives the entry the stamp of its new value, and brings the table's counters, the order of
// eviction and the digest up to date. The checksums are those of a collection, else 0.
func (u *update) restamp(stamp cache.Stamp, accessed int64, grown int, oldChecksum, newChecksum uint64) {
	t, e := u.region.mem, u.entry
	old := e.stamp()
	e.time = stamp.Time
	t.recordWrite(u.shard, e, accessed, u.now)
	if grown != 0 { // the counter is shared by all shards
		t.bytes.Add(int64(grown))
	}
	u.reweighEntry(grown)
	if stamp.Node != old.Node { // the writer decides ties in the heap
		e.traits = t.traits.withWriter(e.traits, stamp.Node)
		u.shard.rerank(t.policy, e, u.slot, cache.Live)
	}
	if e.shared {
		u.replaceInDigest(old, oldChecksum, newChecksum)
	}
}

// replaceInDigest follows a change of a shared entry, which had the stamp old. It computes
// cache.Element.Version of both versions, without making elements.
func (u *update) replaceInDigest(old cache.Stamp, oldChecksum, newChecksum uint64) {
	e := u.entry
	stamp := e.stamp()
	if e.attr.LifeFrom > cache.OwnLife {
		old = cache.VersionOf(old, e.attr, cache.Live)
		stamp = cache.VersionOf(stamp, e.attr, cache.Live)
	}
	old.Node ^= cache.NodeID(oldChecksum)
	stamp.Node ^= cache.NodeID(newChecksum)
	u.region.digest.Replace(e.key(), old, stamp)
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
	r, e := u.region, u.entry
	r.journalEntry(e, value)
	if !e.shared { // the region is not replicated: see holdsOrdinary
		return
	}
	if u.shard.unsent != nil {
		u.shard.sendUnsent(r, e.key())
	}
	c := &u.shard.reused().change
	c.Op = cache.Put
	c.Region = r.settings.Name
	c.Replaced = replaced
	c.More = u.more
	el := &c.Element
	el.Key = e.key()
	el.Value.Bytes = borrow.Lend(value)
	el.Value.Form = e.form
	el.Attr = e.attr
	el.Stamp = e.stamp()
	el.Accessed = u.now
	r.log.Append(c)
	borrow.Revoke(el.Value.Bytes)
	el.Key, el.Value.Bytes = "", "" // else the scratch would keep them from the garbage collector
	r.clock.End(u.turn)
}
