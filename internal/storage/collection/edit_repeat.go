// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// Changes holds the changes of an Edit without its base collection and without stamps, so that they
// can be repeated on another collection.
type Changes struct {
	list          []memberChange
	spans         []rangeRemoval
	incrementedID uint32
	kind          Kind
	depends       cache.Dependency
	large         bool // the first edit is larger than mostBytes
}

// The limits for Extend: on the total number of changes, and on the size of each edit.
const (
	mostChanges = 64
	mostBytes   = 1 << 10
)

// Changes returns a copy of the edit's changes. It must not be called on an in-place edit (see
// Begin).
func (e *Edit) Changes() Changes {
	return Changes{list: slices.Clone(e.changes), spans: e.spans, incrementedID: e.incrementedID, kind: e.Kind(), depends: e.depends, large: e.Size() > mostBytes}
}

// Extend appends the changes of next, provided that the changes stay few and small, and reports
// whether it did. The Dependency remains that of the first edit.
func (c *Changes) Extend(next *Edit) (extended bool) {
	if c.kind != next.Kind() || next.replaces || next.Len() == 0 {
		return false
	}
	if len(c.spans) > 0 || len(next.spans) > 0 { // range removals use ranks, which are valid only for one base
		return false
	}
	if len(c.list)+len(next.changes) > mostChanges || next.Size() > mostBytes || c.large {
		return false
	}
	c.list = append(c.list, next.changes...)
	return true
}

// Kind returns the type of the changed collection, or None for the zero Changes.
func (c *Changes) Kind() Kind { return c.kind }

// Weight estimates the heap used by the edit's changes, in bytes.
func (e *Edit) Weight() int {
	const perChange = 64 // in addition to the encoding overhead that Size counts
	return e.Size() + perChange*len(e.changes)
}

// Repeat applies c to the edit, which must not have any changes yet.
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

// The ways in which a member can change. The values are sent over the network.
const (
	memberSet = iota
	memberRemoved
	memberRetimed
)

// Append encodes the changes for another node and appends them to b. Range removals are not
// encoded, so the changes must not come from an edit for which IsPlain is true. The encoding is the
// kind and the number of changes, then for each change its type (memberSet and so on), name, value
// and deadline.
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

// ReadChanges decodes the result of Changes.Append. Errors are reported through r.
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

// Portable converts the value of a put into a form that can be sent to another node and put there.
// If v holds an Edit, the edit is consumed.
func Portable(v cache.Value) cache.Value {
	e, isEdit := v.Held.(*Edit)
	if !isEdit {
		return v.Encoded()
	}
	return cache.Value{Bytes: e.Commit(e.Base(), cache.StampAt(1, 1), 0).Encode(), Form: cache.FormCollection}
}
