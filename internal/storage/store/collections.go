// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"sync"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/collection"
)

// An entry holds a small collection as bytes (collection.Packable), and a large one as extra.object. Outside this
// package both are objects.

// unpackers serve the reads and writes in place of all tables.
var unpackers = sync.Pool{New: func() any { return new(collection.Unpacker) }}

// inline reports whether the bytes of the entry are a collection.
func (e *Entry) inline() bool { return e.form == cache.FormCollection && e.Bytes() != "" }

// unpacked returns the value of a packed collection whose bytes no longer change.
func unpacked(bytes string, s cache.Stamp) cache.Value {
	return new(collection.Unpacker).Read(bytes, s).Value()
}

// fill is Entry.fill, with the packed form of a collection that has one.
func (t *Table) fill(e *Entry, rec *Record) {
	if c := rec.Collection(); c != nil && c.Packable() && rec.Hidden == nil {
		u := unpackers.Get().(*collection.Unpacker)
		defer unpackers.Put(u)
		packed := *rec
		packed.Value = cache.Value{Bytes: u.Pack(c), Form: cache.FormCollection}
		rec = &packed
	}
	t.budget.Allocated(len(rec.Value.Bytes))
	e.fill(rec, &t.traits)
}

// Build makes a plain collection in reused memory. Unless add fails or leaves it empty, it is passed to store, of whose
// callees only the table may keep it.
func Build(kind collection.Kind, add func(*collection.Collection) error, store func(*collection.Collection)) (stored bool) {
	u := unpackers.Get().(*collection.Unpacker)
	defer unpackers.Put(u)
	c := u.Create(kind)
	err := add(c)
	if err != nil || c.Len() == 0 {
		return false
	}
	if !c.Packable() {
		c = u.Detach()
	}
	store(c)
	return true
}

// Inspect is Probe for a transaction that keeps all other writers out, and has frozen the budget. A collection stays
// free to be changed in place, so it is valid only until the transaction writes to the table or resets its workspace.
// If done is false, the caller must use Probe or Get.
func (t *Table) Inspect(now int64, key string, counts bool, w *collection.Workspace, el *cache.Element) (found, done bool) {
	if t.sampler.active() {
		return false, false
	}
	hash := t.Hash(key)
	s := t.shard(hash)
	t.rlock(s)
	defer t.runlock(s)
	e, _ := s.find(key, uint32(hash))
	found = e != nil && e.state == cache.Live
	if found && (!e.liveAt(now) || e.fieldsDue(math.MaxInt64-1)) { // fields expire in place
		return false, false
	}
	if found {
		t.touch(s, e, now)
		e.inspect(w, el)
	}
	if counts && found {
		s.hits.Add(1)
	} else if counts {
		s.misses.Add(1)
	}
	return found, true
}

func (e *Entry) inspect(w *collection.Workspace, el *cache.Element) {
	members := e.members()
	if e.inline() {
		members = w.Unpack(w.Clone(e.Bytes()), e.Stamp())
	}
	if members == nil || !members.IsPlain() {
		e.load(el)
		return
	}
	*el = cache.Element{Key: w.Clone(e.Key()), Value: members.Value(), Attr: e.Attr(), Stamp: e.Stamp(), Accessed: e.LastAccess()}
}

// Collection returns that of an entry of cache.FormCollection, for reading. It is valid until CollectionChanged.
func (c *Cursor) Collection() *collection.Collection {
	if c.own != nil {
		return c.own
	}
	if c.Entry.inline() {
		return new(collection.Unpacker).Read(c.Entry.Bytes(), c.Entry.Stamp())
	}
	return c.Entry.members()
}

// HoldsPlain reports whether the entry is a plain collection.
func (c *Cursor) HoldsPlain() bool {
	members := c.Entry.members()
	return c.Entry.inline() || (members != nil && members.IsPlain())
}

// FieldsDue reports whether the entry is a hash with an expired field.
func (c *Cursor) FieldsDue(now int64) bool { return c.Entry.fieldsDue(now) }

// OwnCollection returns the collection for a change in place: a fork, if a reader may have it.
// CollectionChanged must follow.
func (c *Cursor) OwnCollection() *collection.Collection {
	e := c.Entry
	if e.inline() {
		c.unpacker = unpackers.Get().(*collection.Unpacker)
		c.own = c.unpacker.Open(e.Bytes(), e.Stamp())
	} else {
		c.own = e.ownMembers()
	}
	c.size, c.weight, c.deadline = c.own.Size(), e.weight(), c.own.NextDeadline()
	return c.own
}

// CollectionChanged stores the changes since OwnCollection, and accounts for them.
func (c *Cursor) CollectionChanged() {
	t, e, own := c.table, c.Entry, c.own
	grown, deadline := own.Size()-c.size, own.NextDeadline()
	switch packable := own.Packable() && e.Hidden() == nil; {
	case packable && c.unpacker != nil:
		e.setValue(c.unpacker.Pack(own), "", nil, &t.traits)
	case packable && own.PackedLen() < collection.MaxPacked/2: // so one at the bound keeps its form
		e.setValue(borrow.String(own.AppendPacked(nil)), "", nil, &t.traits)
	case c.unpacker != nil:
		e.setValue("", "", c.unpacker.Detach(), &t.traits)
	}
	if c.unpacker != nil {
		unpackers.Put(c.unpacker)
	}
	c.own, c.unpacker = nil, nil
	t.moveDeadline(c.shard, e.Key(), c.deadline, deadline)
	c.resized(grown, e.weight()-c.weight)
}

func (e *Entry) ownMembers() *collection.Collection {
	if !e.Private() {
		e.extra.object = e.members().Fork()
		e.head.Or(privateBit)
	}
	return e.members()
}
