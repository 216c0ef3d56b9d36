// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/base/invariant"
	"lateral/internal/storage/collection"
)

// A Cursor changes the entry of one key in place: with one lookup, and no copy of an element. It keeps
// the counters, the weights and the order of eviction true. It is valid while the key is locked.
type Cursor struct {
	Entry *Entry // nil if the key has none

	table *Table
	shard *shard
	slot  uint32
	hash  uint64

	// Of the collection, as of OwnCollection.
	editing  *collection.Collection
	unpacker *collection.Unpacker // if it is inline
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

// Absent reports whether the key has no version. An eviction marker is none.
func (c *Cursor) Absent() bool { return c.Entry == nil || c.Entry.state == evictedMarker }

// MayHaveNoRoom reports whether the writer of a new element has to ask Table.NoRoomFor, which needs other
// locks than that of this key.
func (c *Cursor) MayHaveNoRoom(size int, attr *cache.Attributes) bool {
	return c.shard.tally.volatile == 0 && c.table.displaces(size, attr)
}

// Touch notes an access that has changed nothing.
func (c *Cursor) Touch(now int64) { c.table.touch(c.shard, c.Entry, now) }

// CountEdits counts writes that have read the value. They are accesses, but no hits.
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

// Put makes the key hold a record. It copies a short value, and may reuse the memory of the old one for that.
func (c *Cursor) Put(rec *Record, now int64) {
	c.Entry, c.slot = c.table.storeAt(c.shard, c.Entry, c.slot, rec, c.hash, now)
}

// Drop makes the key hold nothing.
func (c *Cursor) Drop() {
	if c.Entry != nil {
		c.table.remove(c.shard, c.Entry, c.slot)
		c.Entry = nil
	}
}

// EvictIfOversized evicts an element that exceeds the table's bounds by itself, rather than everything else first.
func (c *Cursor) EvictIfOversized() {
	if t := c.table; t.maxBytes > 0 && c.Live() && t.neverFits(c.Entry.Size(), c.Entry.attr) {
		t.hooks.Evicted(c.Entry.Record())
		c.Drop()
	}
}

// SetBytes replaces a value that is no collection. whole is that of cache.Command, object the Go value.
func (c *Cursor) SetBytes(value, whole string, object any) {
	e := c.Entry
	size, weight := e.dataLen(), e.payloadWeight()
	c.table.budget.Allocated(len(value))
	e.setValue(value, whole, object, c.table)
	c.resized(e.dataLen()-size, e.payloadWeight()-weight)
}

// Moves reports whether PatchBytes has to copy a long value for a length.
func (c *Cursor) Moves(length int) bool {
	whole := len(c.Entry.LentKey()) + length
	return whole > MaxPrivate && (!c.Entry.Private() || whole > patchCapacity(c.Entry.dataLen()))
}

// PatchCost returns the bytes that PatchBytes allocates for a long value of a length. The key may be absent.
func (c *Cursor) PatchCost(length int) int {
	if c.Live() && !c.Moves(length) {
		return 0
	}
	return patchCapacity(length)
}

// PatchBytes pads the value with zeros to a length, and has write change it. It reports whether either has.
func (c *Cursor) PatchBytes(length int, write func([]byte) (changed bool)) (changed bool) {
	e := c.Entry
	before, weight := e.dataLen(), e.payloadWeight()
	if c.Moves(length) {
		c.table.budget.Prepare(patchCapacity(len(e.LentKey()) + length))
	}
	changed = write(e.mutableBytes(length))
	c.resized(e.dataLen()-before, e.payloadWeight()-weight)
	if e.dataLen() != before {
		changed = true
	}
	if changed && e.extra != nil {
		e.extra.object = nil // the Go value was made from the old bytes
	}
	return changed
}

// Truncate takes back the padding of PatchBytes. It copies a long value only when that needs a smaller allocation, so
// a series of calls costs as little as the appends did.
func (c *Cursor) Truncate(length int) {
	e := c.Entry
	data, keyLen := e.data()
	whole := int(keyLen) + length
	if whole <= MaxPrivate || !e.Private() || patchCapacity(whole) != patchCapacity(len(data)) {
		c.SetBytes(data[keyLen:whole], "", nil)
		return
	}
	clear(borrow.Bytes(data[whole:])) // mutableBytes expects zeros there
	e.extra.data = data[:whole]
	c.resized(whole-len(data), 0)
}

func (c *Cursor) resized(bytes int, weight int64) {
	if bytes != 0 { // the counter is shared by all shards
		c.table.bytes.Add(int64(bytes))
	}
	if weight != 0 {
		c.table.addWeight(c.shard, c.Entry, weight)
	}
}

// SetAttr gives the entry a result of Attributes.Of. It follows Restamp, since a lifetime may count from the stamp.
// Key and value may move, so an earlier result of Entry.Bytes is invalid afterwards.
func (c *Cursor) SetAttr(attr *cache.Attributes) {
	t, s, e := c.table, c.shard, c.Entry
	s.noteExpiry(&cache.Element{Attr: attr, Stamp: e.Stamp(), Accessed: e.LastAccess()})
	if e.attr == attr || *e.AttrIn(new(cache.Attributes)) == *attr {
		return
	}
	t.weigh(s, e, -1)
	if e.extra != nil {
		e.attr = attr
	} else {
		e.repack(e.Bytes(), t.traits.get(traits{attr: attr, writer: e.writer, flags: e.flags}), ttlOf(attr), t.budget)
	}
	t.weigh(s, e, 1)
	c.reorder(e.writer)
}

// Restamp gives the entry the stamp of its new value, and counts that write as an access.
func (c *Cursor) Restamp(stamp cache.Stamp, accessed, now int64) {
	t, s, e := c.table, c.shard, c.Entry
	if invariant.Enabled {
		s.checkLocked()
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
	if stamp.Node != writer || (e.mark && t.policy == ByMRU) {
		next := *e.traits
		next.writer, next.mark = stamp.Node, e.mark && t.policy != ByMRU
		t.traits.change(e, next)
	}
	c.reorder(writer)
}

// reorder keeps the order of eviction true after a change of an entry that had a writer.
func (c *Cursor) reorder(writer cache.NodeID) {
	if c.table.needsRerank(c.shard, c.Entry, c.slot, cache.Live, writer) {
		c.shard.rerank(c.table.policy, c.Entry, c.slot, cache.Live)
	}
}

// A Span is some bytes of a string that is patched. A negative offset counts from the end.
type Span struct{ Offset, Length int }
