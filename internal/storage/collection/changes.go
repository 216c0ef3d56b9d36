// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"slices"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// Changes are those of an edit without its base and its stamps, to be made again on another collection.
type Changes struct {
	list          []memberChange
	spans         []rangeRemoval
	incrementedID uint32
	kind          Kind
	depends       cache.Dependency
	large         bool // the first edit exceeds mostBytes
}

// The bounds of Extend: of all changes, and of each edit.
const (
	mostChanges = 64
	mostBytes   = 1 << 10
)

// Changes returns those of an edit that is not in place.
func (e *Edit) Changes() Changes {
	return Changes{list: slices.Clone(e.changes), spans: e.spans, incrementedID: e.incrementedID, kind: e.Kind(), depends: e.depends, large: e.Size() > mostBytes}
}

// Extend adds the changes of the next edit while they are few and small, and reports whether it has. The
// Dependency stays that of the first.
func (c *Changes) Extend(next *Edit) (extended bool) {
	if c.kind != next.Kind() || next.replaces || next.Len() == 0 {
		return false
	}
	if len(c.spans) > 0 || len(next.spans) > 0 { // their ranks are those of one base
		return false
	}
	if len(c.list)+len(next.changes) > mostChanges || next.Size() > mostBytes || c.large {
		return false
	}
	c.list = append(c.list, next.changes...)
	return true
}

// Kind returns the type of their collection; that of the zero Changes is None.
func (c *Changes) Kind() Kind { return c.kind }

// Weight estimates the heap that the changes of the edit take.
func (e *Edit) Weight() int {
	const perChange = 64 // beyond the overhead of the encoding
	return e.Size() + perChange*len(e.changes)
}

// Repeat makes some changes in an edit that has none yet.
func (e *Edit) Repeat(c *Changes) {
	for _, s := range c.spans {
		e.removeSpan(s)
	}
	for _, ch := range c.list {
		switch {
		case ch.removed:
			e.Remove(ch.Name)
		case ch.keepsStamp:
			e.SetDeadline(ch.Name, ch.Deadline())
		default:
			e.SetUntil(ch.Name, ch.Value, ch.Deadline())
		}
		if c.depends == cache.Increments && MemberID(ch.Name) == c.incrementedID {
			e.incrementedID, e.incrementedFrom = c.incrementedID, e.baseStamp(ch.Name)
		}
	}
	e.depends = c.depends
}

// The ways in which a member is changed. These are wire numbers.
const (
	memberSet = iota
	memberRemoved
	memberRetimed
)

// Append appends the changes of an edit that is not plain for another node: the kind,
// and a list of a way, a name, a value and a deadline.
func (c *Changes) Append(b []byte) []byte {
	b = binary.AppendUvarint(append(b, byte(c.kind)), uint64(len(c.list)))
	for _, ch := range c.list {
		way := byte(memberSet)
		if ch.removed {
			way = memberRemoved
		} else if ch.keepsStamp {
			way = memberRetimed
		}
		b = valuecodec.AppendText(valuecodec.AppendText(append(b, way), ch.Name), ch.Value)
		b = binary.AppendVarint(b, ch.Deadline())
	}
	return b
}

// ReadChanges is the inverse of Changes.Append.
func ReadChanges(r *valuecodec.Reader) Changes {
	kind := Kind(r.Byte())
	n := r.Uvarint()
	if kind > Stream {
		r.Fail("unknown kind")
	}
	if kind == None || r.Bad != "" {
		return Changes{}
	}
	e := Replace(kind)
	for ; n > 0 && r.Bad == ""; n-- {
		way, name, value, deadline := r.Byte(), r.Text(), r.Text(), r.Varint()
		if (way != memberRemoved && !kind.allows(value)) || (deadline != 0 && kind != Hash) {
			r.Fail("an invalid member")
		}
		if deadline != 0 {
			e.AddUntil(name, value, deadline)
		} else {
			e.Add(name, value)
		}
		last := &e.changes[len(e.changes)-1]
		last.removed, last.keepsStamp = way == memberRemoved, way == memberRetimed
	}
	return Changes{list: e.changes, kind: kind}
}

// Portable returns the value of a put in a form that another node can put. It uses up a replacement.
func Portable(v cache.Value) cache.Value {
	e, isEdit := v.Held.(*Edit)
	if !isEdit {
		return v.Encoded()
	}
	return cache.Value{Bytes: e.Commit(e.Base(), cache.StampAt(1, 1), 0).Encode(), Form: cache.FormCollection}
}
