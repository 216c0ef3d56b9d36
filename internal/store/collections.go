// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/store/collection"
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

// pack gives a record that is about to be stored the packed form of its collection, if that has one.
func (rec *Record) pack() {
	c := rec.Collection()
	if c == nil || !c.Packable() || rec.Hidden != nil {
		return
	}
	rec.Value = cache.Value{Bytes: borrow.String(c.AppendPacked(make([]byte, 0, c.PackedLen()))), Form: cache.FormCollection}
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
		e.setValue(c.unpacker.Pack(), "", nil, &t.traits)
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
