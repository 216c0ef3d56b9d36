// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// An entry stores a small collection packed into bytes (see collection.Collection.Packable), and a
// large collection as a Go object in extra.object. Callers outside this package see both as a
// *collection.Collection.

// unpackers pools the buffers with which all tables read and modify packed collections.
var unpackers = sync.Pool{New: func() any { return new(collection.Unpacker) }}

// holdsPackedCollection reports whether the entry's value is a collection packed into bytes.
func (e *Entry) holdsPackedCollection() bool {
	return e.form == cache.FormCollection && e.Bytes() != ""
}

// unpacked decodes a packed collection. The result refers to bytes, which must not change
// afterwards.
func unpacked(bytes string, s cache.Stamp) cache.Value {
	return new(collection.Unpacker).Read(bytes, s).Value()
}

// fill stores rec in e. If rec holds a collection that is small enough, fill packs the collection
// first.
func (t *Table) fill(e *Entry, rec *Record, roots *rootSet) {
	if c := rec.Collection(); c != nil && c.Packable() && rec.Hidden == nil {
		u := unpackers.Get().(*collection.Unpacker)
		defer unpackers.Put(u)
		packed := *rec
		packed.Value = cache.Value{Bytes: u.Pack(c), Form: cache.FormCollection}
		rec = &packed
	}
	t.budget.Allocated(len(rec.Value.Bytes))
	e.fill(rec, &t.traits, &t.budget.spares, roots)
}

// Build creates a collection for a database (without member versions) in a pooled buffer. It calls
// add to fill the collection, and then passes it to the store callback. If add fails or leaves the
// collection empty, Build returns false without calling store. The buffer is reused afterwards, so
// store may put the collection into a Table but must not keep it anywhere else.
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

// Collection returns the entry's collection for reading under the shard's lock. It returns nil if
// the value is not a collection, or is a packed collection.
func (c *Cursor) Collection() *collection.Collection { return c.Entry.boxedCollection() }

// HoldsPlain reports whether the entry is a plain collection, that is, one without per-member
// stamps.
func (c *Cursor) HoldsPlain() bool {
	members := c.Entry.boxedCollection()
	return c.Entry.holdsPackedCollection() || (members != nil && members.IsPlain())
}

// OwnCollection returns the entry's collection for modification in place. If a reader may still
// hold the collection, the entry first gets a copy-on-write copy. The caller must call
// CollectionChanged afterwards.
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

// CollectionChanged stores the changes made since OwnCollection, and updates the table's sizes,
// weights and field deadlines.
func (c *Cursor) CollectionChanged() {
	t, e, own := c.table, c.Entry, c.editing
	grown, deadline := own.Size()-c.size, own.NextDeadline()
	// Choose the representation. c.unpacker is set if the collection was packed before the change.
	switch packable := own.Packable() && e.Hidden() == nil; {
	case packable && c.unpacker != nil:
		e.setValue(c.unpacker.Pack(own), "", nil, t, c.roots())
	case packable && own.PackedLen() < collection.MaxPacked/2: // repack only well below the limit, to avoid flipping between forms
		e.setValue(borrow.String(own.AppendPacked(nil)), "", nil, t, c.roots())
	case c.unpacker != nil:
		e.setValue("", "", c.unpacker.Detach(), t, c.roots())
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
