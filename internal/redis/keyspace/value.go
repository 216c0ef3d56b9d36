// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"slices"

	"lateral/cache"
	"lateral/fields"
	"lateral/internal/base/borrow"
	"lateral/internal/cluster/jcs"
	"lateral/internal/redis/wire"
	"lateral/internal/storage/collection"
)

// ErrWrongType refuses a command on a key of another type.
const ErrWrongType = wire.Error("WRONGTYPE Operation against a key holding the wrong kind of value")

// A Value is what a key held when it was read, or its absence. It is immutable, and stays valid
// after later writes.
type Value struct {
	element cache.Element // meaningless unless found
	region  *Region
	now     int64 // when it was read, on the clock of the region
	found   bool

	// These are set only in a region with tiers; see reading.
	generation uint64
	err        error
}

// exists reports whether Redis would have a live element. A hash that has lost its last field stays
// in the region, for the tombstones of its fields.
func exists(e *cache.Element) bool {
	return e.Value.Form != cache.FormHash || fields.Count(e.Value.Bytes) > 0
}

// Found reports whether the key existed.
func (v *Value) Found() bool { return v.found }

// Kind returns the type of a value that was found; a string is collection.None.
func (v *Value) Kind() collection.Kind { return collection.KindOf(&v.element.Value) }

// Raw returns a value that was found as the region holds it.
func (v *Value) Raw() cache.Value { return v.element.Value }

// Written returns when a value that was found was last written, in ms since 1970.
func (v *Value) Written() int64 { return v.element.Stamp.UnixMilli() }

// Version returns a stamp that changes with the value or its lifetime; zero if none was found.
func (v *Value) Version() cache.Stamp { return v.element.Version() }

func (v *Value) isString() bool {
	form := v.element.Value.Form
	return form != cache.FormHash && form != cache.FormCollection
}

// Text returns a string; an absent key is "". Values of Java nodes have types that Redis does not
// know, and are read as strings: an object that only Java can read is the bytes of its stream.
func (v *Value) Text() (string, error) {
	if !v.found {
		return "", nil
	}
	if !v.isString() {
		return "", ErrWrongType
	}
	return textOf(v.element.Value), nil
}

func textOf(v cache.Value) string {
	return jcs.ClientText(v)
}

// Members returns a collection of one of some kinds; an absent key is an empty one of the first.
func (v *Value) Members(kinds ...collection.Kind) (*collection.Collection, error) {
	if !v.found {
		return collection.Empty(kinds[0]), nil
	}
	if !slices.Contains(kinds, v.Kind()) {
		return nil, ErrWrongType
	}
	return collection.Of(v.element.Value, v.element.Stamp)
}

// A Change is what Update is to do with a key. The zero Change leaves it as it is. Its value is kept,
// so it must not be a view of the request.
type Change struct {
	action  action
	depends cache.Dependency
	value   cache.Value
	whole   string            // see cache.Command.Whole
	attr    *cache.Attributes // nil: the region's defaults
	event   Event             // zero: set or del
}

type action uint8

const (
	keep action = iota
	put
	remove
	setTTL // the value stays
)

// A Kept is a value that outlasts its request.
type Kept struct {
	cache.Value
	whole string
}

// KeepText copies the string of a request. It follows its key in one allocation, so that memory can take a long one as it is.
func (s *Session) KeepText(key, text []byte) Kept {
	name := s.Key(key).Name
	whole := borrow.Join(name, borrow.String(text))
	return Kept{cache.Value{Bytes: whole[len(name):]}, whole}
}

// Of returns a change that stores the Value of k, and needs no further copy of it.
func (k Kept) Of(c Change) Change {
	if c.action == put {
		c.whole = k.whole
	}
	return c
}

// Remove removes the key.
func (v *Value) Remove() Change {
	if !v.found {
		return Change{}
	}
	return Change{action: remove}
}

// Replace stores a value with the region's default lifetime.
func (v *Value) Replace(next cache.Value) Change { return Change{action: put, value: next} }

// ReplaceUntil stores a value that expires at a time. If that is over, the key is removed.
func (v *Value) ReplaceUntil(next cache.Value, at int64) Change {
	if at <= v.now {
		return v.Remove()
	}
	return Change{action: put, value: next, attr: v.region.expiringIn(at - v.now), event: setAndExpire}
}

// Overwrite stores a value and keeps the lifetime.
func (v *Value) Overwrite(next cache.Value) Change {
	return Change{action: put, value: next, attr: v.keptTTL()}
}

// Rewrite stores a string that was computed from the old one. It keeps the lifetime and the type of
// a Java value, and fails if that type cannot hold the string. event names the keyspace event.
func (v *Value) Rewrite(text, event string) (Change, error) {
	next, err := v.ofSameType(text)
	if err != nil {
		return Change{}, err
	}
	return Change{action: put, depends: cache.Increments, value: next, attr: v.keptTTL(), event: Event{classString, event}}, nil
}

func (v *Value) ofSameType(text string) (cache.Value, error) {
	if !v.found || v.element.Value.Form == cache.FormBytes {
		return cache.Value{Bytes: text}, nil
	}
	const instead = "; SET replaces it by a text, LATERAL.SET by any type"
	kind := jcs.TypeOf(v.element.Value)
	container := kind == "list" || kind == "set" || kind == "map"
	if container || !slices.Contains(jcs.Types, kind) {
		return cache.Value{}, wire.Error("ERR the value is a Java " + wire.Excerpt(kind) + ", which cannot be changed in part" + instead)
	}
	next, err := jcs.Parse(kind, text)
	if err != nil {
		return cache.Value{}, wire.Error("ERR the value is a Java " + kind + ", which " + wire.Excerpt(text) + " is not" + instead)
	}
	return next, nil
}

// Depending returns the change with a note of how it follows from the old value. A replicated region
// reports it if a peer has written the key concurrently.
func (c Change) Depending(how cache.Dependency) Change {
	c.depends = how
	return c
}

// Text returns the string that a read finds after the change: 3 is 3.0 in a Java Double.
func (c *Change) Text() string { return textOf(c.value) }
