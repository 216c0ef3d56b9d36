// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/collection"
)

// A Cursor changes the entry of one key in place, with a single lookup and without copying the
// element. It keeps the table's counters, weights and eviction order up to date. A Cursor is valid
// only while the key's shard is locked.
type Cursor struct {
	Entry *Entry // nil if the key has no entry

	table *Table
	shard *shard
	slot  uint32
	hash  uint64

	// The collection returned by OwnCollection, and its measurements at that time.
	// CollectionChanged uses them to account for the difference.
	editing  *collection.Collection
	unpacker *collection.Unpacker // set if the collection was packed
	size     int
	weight   int64
	deadline int64
}

// Seek points the cursor at a key, which the caller has locked.
func (c *Cursor) Seek(t *Table, key string, hash uint64) {
	c.table, c.shard, c.hash = t, t.shard(hash), hash
	c.Entry, c.slot = c.shard.find(key, uint32(hash))
	if c.Entry != nil {
		c.shard.beforeChange(c.slot)
	}
}

func (c *Cursor) roots() *rootSet { return c.shard.rootsOf(c.slot) }

// Absent reports whether the key has neither a value nor a tombstone. The placeholder of an evicted
// key (evictedMarker) counts as absent.
func (c *Cursor) Absent() bool { return c.Entry == nil || c.Entry.state == evictedMarker }

// MayHaveNoRoom reports whether the caller must check Table.NoRoomFor before storing a new element.
// It is a cheap first test, since NoRoomFor needs the locks of other shards.
func (c *Cursor) MayHaveNoRoom(size int, attr *cache.Attributes) bool {
	return c.shard.tally.volatile == 0 && c.table.displaces(size, attr)
}

// Touch records an access that did not change the entry.
func (c *Cursor) Touch(now int64) { c.table.touch(c.shard, c.Entry, now) }

// CountEdits counts n writes that also read the value. They count as accesses for eviction, but not
// as cache hits.
func (c *Cursor) CountEdits(n uint64) { c.shard.edits += n }

// CountPut counts a write of the entry.
func (c *Cursor) CountPut() {
	c.shard.puts++
	if c.table.writeSampler.active() {
		c.table.writeSampler.Note(c.Entry.LentKey())
	}
}

// Live reports whether the key has a value, which may have expired.
func (c *Cursor) Live() bool { return c.Entry != nil && c.Entry.HasValue() }

// Put stores rec under the key. A short value is copied, possibly into the memory of the old value.
func (c *Cursor) Put(rec *Record, now int64) {
	c.Entry, c.slot = c.table.storeAt(c.shard, c.Entry, c.slot, rec, c.hash, now)
}

// Drop removes the key's entry without leaving a tombstone.
func (c *Cursor) Drop() {
	if c.Entry != nil {
		c.table.remove(c.shard, c.Entry, c.slot)
		c.Entry = nil
	}
}

// EvictIfOversized evicts the element if it alone exceeds the table's MaxBytes. Otherwise the table
// would evict all other elements first.
func (c *Cursor) EvictIfOversized() {
	if t := c.table; t.maxBytes > 0 && c.Live() && t.neverFits(c.Entry.Size(), c.Entry.attr) {
		t.reportOversized(c.Entry.Record())
		c.Drop()
	}
}

// SetBytes replaces a value that is not a collection. whole is optional: it holds the key followed
// by the value in one string, which the entry may keep instead of making a copy. object is the
// decoded Go value, if any.
func (c *Cursor) SetBytes(value, whole string, object any) {
	e := c.Entry
	size, weight := e.dataLen(), e.payloadWeight()
	c.table.budget.Allocated(len(value))
	e.setValue(value, whole, object, c.table, c.roots())
	c.resized(e.dataLen()-size, e.payloadWeight()-weight)
}

// PatchNeedsCopy reports whether patching the value to length bytes would make PatchBytes copy a long value
// into a new allocation.
func (c *Cursor) PatchNeedsCopy(length int) bool {
	whole := len(c.Entry.LentKey()) + length
	return whole > MaxPrivate && (!c.Entry.Private() || whole > patchCapacity(c.Entry.dataLen()))
}

// PatchCost returns how many bytes PatchBytes would allocate to patch a long value to length bytes.
// The key need not exist.
func (c *Cursor) PatchCost(length int) int {
	if c.Live() && !c.PatchNeedsCopy(length) {
		return 0
	}
	return patchCapacity(length)
}

// PatchBytes pads the value with zeros to length bytes, and calls write to modify it in place. It
// reports whether the padding or write changed the value.
func (c *Cursor) PatchBytes(length int, write func([]byte) (changed bool)) (changed bool) {
	e := c.Entry
	before, weight := e.dataLen(), e.payloadWeight()
	if c.PatchNeedsCopy(length) {
		c.table.budget.Prepare(patchCapacity(len(e.LentKey()) + length))
	}
	changed = write(e.mutableBytes(length, c.roots()))
	c.resized(e.dataLen()-before, e.payloadWeight()-weight)
	if e.dataLen() != before {
		changed = true
	}
	if changed && e.extra != nil {
		e.extra.object = nil // the Go value was decoded from the old bytes
	}
	return changed
}

// Truncate shortens the value to length bytes, to undo the padding added by PatchBytes. A long
// value is copied only if a reader may still hold it, or if it fits a smaller allocation. Undoing a
// series of appends therefore costs no more than the appends did.
func (c *Cursor) Truncate(length int) {
	e := c.Entry
	data, keyLen := e.data()
	whole := int(keyLen) + length
	if whole <= MaxPrivate || !e.Private() || patchCapacity(whole) != patchCapacity(len(data)) {
		c.SetBytes(data[keyLen:whole], "", nil)
		return
	}
	clear(borrow.Bytes(data[whole:])) // mutableBytes expects the spare capacity to be zeroed
	e.extra.data = data[:whole]
	c.resized(whole-len(data), 0)
}

func (c *Cursor) resized(bytes int, weight int64) {
	if bytes != 0 { // avoid needless writes to a counter that all shards share
		c.table.bytes.Add(int64(bytes))
	}
	if weight != 0 {
		c.table.addWeight(c.shard, c.Entry, weight)
	}
}

// SetAttr sets the entry's attributes, which must come from Attributes.Of. Call it after Restamp,
// because the TTL may count from the stamp. The key and value may move, which invalidates earlier
// results of Entry.Bytes.
func (c *Cursor) SetAttr(attr *cache.Attributes) {
	t, s, e := c.table, c.shard, c.Entry
	s.noteExpiry(c.slot, &cache.Element{Attr: attr, Stamp: e.Stamp(), Accessed: e.LastAccess()})
	if e.attr == attr || *e.AttrIn(new(cache.Attributes)) == *attr {
		return
	}
	t.weigh(s, e, -1)
	if e.extra != nil {
		e.attr = attr
	} else {
		e.repack(e.Bytes(), t.traits.get(traits{attr: attr, writer: e.writer, flags: e.flags}), ttlOf(attr), t.budget, c.roots())
	}
	t.weigh(s, e, 1)
	c.reorder(e.writer)
}

// Restamp sets the entry's stamp after its value has changed, and records the write as an access.
func (c *Cursor) Restamp(stamp cache.Stamp, accessed, now int64) {
	t, s, e := c.table, c.shard, c.Entry
	if invariant.Enabled {
		s.checkLocked()
		s.checkRoot(c.slot)
	}
	if e.shared {
		s.tally.stampSum += stamp.Time - e.time
	}
	s.byTime.remove(e)
	e.time = stamp.Time
	s.byTime.add(e)
	s.newest = max(s.newest, stamp.Time)
	t.recordWrite(s, e, accessed, now)
	writer := e.writer
	// Update the entry's traits (the fields that it shares with similar entries) if the writer has
	// changed. Under MRU, a write must also clear the flag that says the entry has been read.
	if stamp.Node != writer || (e.mark && t.policy == ByMRU) {
		next := *e.traits
		next.writer, next.mark = stamp.Node, e.mark && t.policy != ByMRU
		t.traits.change(e, next)
	}
	c.reorder(writer)
}

// reorder updates the entry's position in the eviction heap after a change. writer is the node in
// the entry's stamp before the change.
func (c *Cursor) reorder(writer cache.NodeID) {
	if c.table.needsRerank(c.shard, c.Entry, c.slot, cache.Live, writer) {
		c.shard.rerank(c.table.policy, c.Entry, c.slot, cache.Live)
	}
}

// A Span is a range of bytes in a string value that is being patched. A negative Offset counts from
// the end.
type Span struct{ Offset, Length int }
