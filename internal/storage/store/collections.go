// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"

	"lateral/cache"
	"lateral/internal/base/borrow"
	"lateral/internal/storage/collection"
)

// An entry holds a small collection as bytes (collection.Packable), and a large one as extra.object. Outside this
// package both are objects.

// unpackers serve the reads and writes in place of all tables.
var unpackers = sync.Pool{New: func() any { return new(collection.Unpacker) }}

// holdsPackedCollection reports whether the bytes of the entry are a collection.
func (e *Entry) holdsPackedCollection() bool {
	return e.form == cache.FormCollection && e.Bytes() != ""
}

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
	e.fill(rec, &t.traits, &t.budget.spares)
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

// Collection returns that of an entry which holds one as objects, and else nil. It is for reading under the lock.
func (c *Cursor) Collection() *collection.Collection { return c.Entry.boxedCollection() }

// HoldsPlain reports whether the entry is a plain collection.
func (c *Cursor) HoldsPlain() bool {
	members := c.Entry.boxedCollection()
	return c.Entry.holdsPackedCollection() || (members != nil && members.IsPlain())
}

// OwnCollection returns the collection for a change in place: a fork, if a reader may have it.
// CollectionChanged must follow.
func (c *Cursor) OwnCollection() *collection.Collection {
	e := c.Entry
	if e.holdsPackedCollection() {
		c.unpacker = unpackers.Get().(*collection.Unpacker)
		c.editing = c.unpacker.Open(e.Bytes(), e.Stamp())
	} else {
		c.editing = e.privateCollection()
	}
	c.size, c.weight, c.deadline = c.editing.Size(), e.weight(), c.editing.NextDeadline()
	return c.editing
}

// CollectionChanged stores the changes since OwnCollection, and accounts for them.
func (c *Cursor) CollectionChanged() {
	t, e, own := c.table, c.Entry, c.editing
	grown, deadline := own.Size()-c.size, own.NextDeadline()
	switch packable := own.Packable() && e.Hidden() == nil; {
	case packable && c.unpacker != nil:
		e.setValue(c.unpacker.Pack(own), "", nil, t)
	case packable && own.PackedLen() < collection.MaxPacked/2: // so one at the bound keeps its form
		e.setValue(borrow.String(own.AppendPacked(nil)), "", nil, t)
	case c.unpacker != nil:
		e.setValue("", "", c.unpacker.Detach(), t)
	}
	if c.unpacker != nil {
		unpackers.Put(c.unpacker)
	}
	c.editing, c.unpacker = nil, nil
	if deadline != c.deadline {
		t.moveDeadline(c.shard, e.Key(), c.deadline, deadline)
	}
	c.resized(grown, e.weight()-c.weight)
}

func (e *Entry) privateCollection() *collection.Collection {
	if !e.Private() {
		e.extra.object = e.boxedCollection().Fork()
		e.head.Or(privateBit)
	}
	return e.boxedCollection()
}
