// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"strings"

	"lateral/cache"
)

// This package reads no clock. The holder of a hash removes its expired fields before it is read or
// edited, so no other method has to skip them.

// NextDeadline returns when the first field expires, or 0 if none does.
func (c *Collection) NextDeadline() int64 {
	if !c.HasTTLs() {
		return 0
	}
	return int64(c.index.keyAt(0)) % noDeadline
}

// Due reports whether a field has expired at a time, in ms since 1970.
func (c *Collection) Due(now int64) bool {
	return c.HasTTLs() && int64(c.index.keyAt(0)) <= now
}

// Over reports whether the collection is a hash that has nothing but expired fields.
func (c *Collection) Over(now int64) bool {
	return c.Due(now) && c.index.len() == c.Len() && int64(c.index.keyAt(c.Len()-1)) <= now
}

// Expiry returns the delta that removes the expired fields: up to limit, the earliest first.
func (c *Collection) Expiry(now int64, limit int) *Delta {
	d := &Delta{header: c.header, isExpiry: true}
	if !c.Due(now) {
		return d
	}
	c.index.walk(0, limit, func(m Member) bool {
		due := m.expiry.deadline <= now
		if due {
			field, _ := c.find(m.Name)
			d.removed = append(d.removed, Member{strings.Clone(m.Name), "", field.stamp, field.expiry})
		}
		return due
	})
	return d
}

// DropExpired takes the expired fields out of a copy of an element, encoded or not, and reports whether
// anything is left of it. It leaves every other element as it is.
func DropExpired(e *cache.Element, now int64) (exists bool) {
	if e.Value.Form != cache.FormCollection {
		return true
	}
	c, held := e.Value.Held.(*Collection)
	if !held {
		if first, _ := deadlinesIn(e.Value.Bytes); first > now {
			return true
		}
		d, err := Decode(e.Value.Bytes)
		if err != nil {
			return true // its reader gets the error
		}
		c = d.Collect()
	}
	if !c.Due(now) {
		return true
	}
	c = c.Merge(c.Expiry(now, c.Len()), 1)
	e.Value = c.Value()
	return c.Len() > 0
}

// Over is Collection.Over for any value, encoded or not. It allocates nothing.
func Over(v *cache.Value, now int64) bool {
	if v.Form != cache.FormCollection {
		return false
	}
	if c, ok := v.Held.(*Collection); ok {
		return c.Over(now)
	}
	first, last := deadlinesIn(v.Bytes)
	return first <= now && last <= now
}

// deadlinesIn returns the first and the last deadline in the encoding of a collection. A member without
// one counts as never.
func deadlinesIn(encoded string) (first, last int64) {
	if encoded == "" || Kind(encoded[0]) != Hash {
		return noDeadline, noDeadline
	}
	first = noDeadline
	for m := range encodedMembers(encoded) {
		switch {
		case m.flags&flagRemoved != 0:
		case m.flags&flagTimed == 0:
			last = noDeadline
		default:
			first, last = min(first, m.ttl.deadline), max(last, m.ttl.deadline)
		}
	}
	return first, last
}

// Postponed returns a hash with deadlines that are so many ms later, for a region with another clock.
func (c *Collection) Postponed(ms int64) *Collection {
	d := c.Whole()
	for i, m := range d.written {
		if m.Deadline() != 0 {
			d.written[i].expiry.deadline = validDeadline(m.Deadline() + ms)
		}
	}
	return d.Collect()
}

// KeepingTTLs returns what to put in place of a value that overwrites the collection. A flat hash has
// no lifetimes, but one that was read, changed and put back has the same versions of the other fields.
// These keep their deadlines, so the result may be an Edit.
func (c *Collection) KeepingTTLs(v cache.Value) cache.Value {
	if v.Form != cache.FormHash || c.NextDeadline() == 0 {
		return v
	}
	d, err := DeltaOf(v, cache.Stamp{})
	if err != nil {
		return v
	}
	e := Replace(Hash)
	for _, m := range d.written {
		old, found := c.find(m.Name)
		unchanged := old.stamp == m.stamp || (c.plain && !m.stamp.IsZero() && old.Value == m.Value)
		if found && unchanged && old.Deadline() != 0 {
			e.AddUntil(m.Name, m.Value, old.Deadline())
		} else {
			e.Add(m.Name, m.Value)
		}
	}
	if !e.timed {
		return v
	}
	return e.Value()
}
