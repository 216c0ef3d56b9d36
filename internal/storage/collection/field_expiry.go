// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"strings"

	"lateral/internal/base/cache"
)

// This package never reads a clock. The code that stores a hash removes its expired fields before
// the hash is read or edited, so the other methods need not skip them.

// NextDeadline returns when the first field expires, or 0 if none does.
func (c *Collection) NextDeadline() int64 {
	if !c.HasTTLs() {
		return 0
	}
	return int64(c.index.keyAt(0)) % noDeadline
}

// Due reports whether any field has expired at time now, in Unix ms.
func (c *Collection) Due(now int64) bool {
	return c.HasTTLs() && int64(c.index.keyAt(0)) <= now
}

// Over reports whether the collection is a hash whose fields have all expired.
func (c *Collection) Over(now int64) bool {
	return c.Due(now) && c.index.len() == c.Len() && int64(c.index.keyAt(c.Len()-1)) <= now
}

// Expiry returns a delta that removes up to limit expired fields, earliest deadline first.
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

// DropExpired removes the expired fields from e, which must be the caller's own copy of the
// element, and reports whether any fields remain. The value may be encoded or not. An element that
// is not a hash with expired fields is left unchanged.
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
			return true // leave the error for the code that reads the value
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

// Over reports whether v, encoded or not, is a hash whose fields have all expired. It does not
// allocate.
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

// deadlinesIn returns the earliest and latest field deadline in an encoded collection. A member
// without a TTL counts as noDeadline.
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

// Postponed returns a copy of the hash with all field deadlines moved ms milliseconds later, for
// use in a region whose clock differs.
func (c *Collection) Postponed(ms int64) *Collection {
	d := c.Whole()
	for i, m := range d.written {
		if m.Deadline() != 0 {
			d.written[i].expiry.deadline = validDeadline(m.Deadline() + ms)
		}
	}
	return d.Collect()
}

// KeepingTTLs returns the value to store when v overwrites c. Go programs see a hash
// as cache.FormHash, which cannot express field TTLs, so reading a hash and putting it back would
// lose them. If v has that form, the fields that are unchanged from c therefore keep their
// deadlines. The result may be an Edit.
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
