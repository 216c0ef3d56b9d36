// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/cache"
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

	// Of the collection, as of OwnCollection.
	own      *collection.Collection
	unpacker *collection.Unpacker // if it is inline
	size     int
	weight   int64
	deadline int64
}

// Seek points the cursor at a key, which the caller has locked.
func (c *Cursor) Seek(t *Table, key string, hash uint64) {
	c.table, c.shard = t, t.shard(hash)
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

// CountHit counts a read.
func (c *Cursor) CountHit() { c.shard.hits.Add(1) }

// CountEdits counts writes that have read the value. They are accesses, but no hits.
func (c *Cursor) CountEdits(n uint64) { c.shard.edits += n }

// CountPuts counts writes.
func (c *Cursor) CountPuts(n uint64) { c.shard.puts += n }

// Insert stores an element of cache.FormBytes under an absent key. It gives rec the entry's copy of
// key and value.
func (c *Cursor) Insert(rec *Record, key, value string, hash uint64) {
	rec.Key, rec.Value.Bytes = key, value
	c.Entry = c.table.storeAt(c.shard, c.Entry, c.slot, rec, hash, rec.Accessed)
	rec.Key, rec.Value.Bytes = c.Entry.Key(), c.Entry.Bytes()
}

// SetBytes replaces a value that is no collection. whole is that of cache.Command, object the Go value.
func (c *Cursor) SetBytes(value, whole string, object any) {
	e := c.Entry
	size, weight := e.dataLen(), e.payloadWeight()
	c.table.budget.Allocated(len(value))
	e.setValue(value, whole, object, &c.table.traits)
	c.resized(e.dataLen()-size, e.payloadWeight()-weight)
}

// PatchBytes pads the value with zeros to a length, and has write change it. It reports whether either has.
func (c *Cursor) PatchBytes(length int, write func([]byte) (changed bool)) (changed bool) {
	e := c.Entry
	before, weight := e.dataLen(), e.payloadWeight()
	if whole := len(e.Key()) + length; whole > MaxPrivate && (!e.Private() || whole > patchRoom(before)) {
		c.table.budget.Prepare(patchRoom(whole))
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

func (c *Cursor) resized(bytes int, weight int64) {
	if bytes != 0 { // the counter is shared by all shards
		c.table.bytes.Add(int64(bytes))
	}
	if weight != 0 {
		c.table.addWeight(c.shard, c.Entry, weight)
	}
}

// KeepLife replaces Attributes.Default by Attributes.Kept, in an entry whose bytes are rewritten.
func (c *Cursor) KeepLife() {
	if t, e := c.table, c.Entry; e.attr == t.attrs.Default {
		kept := *e.traits
		kept.attr = t.attrs.Kept
		t.traits.change(e, kept)
	}
}

// Restamp gives the entry the stamp of its new value, and counts that write as an access.
func (c *Cursor) Restamp(stamp cache.Stamp, accessed, now int64) {
	t, e := c.table, c.Entry
	if invariant.Enabled {
		c.shard.checkLocked()
	}
	e.time = stamp.Time
	c.shard.newest = max(c.shard.newest, stamp.Time)
	t.recordWrite(c.shard, e, accessed, now)
	if stamp.Node != e.writer { // the writer decides ties in the heap
		next := *e.traits
		next.writer = stamp.Node
		t.traits.change(e, next)
		c.shard.rerank(t.policy, e, c.slot, cache.Live)
	}
}
