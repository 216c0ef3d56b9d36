// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/cache"

// Changes are those of an edit without its base and its stamps, to be made again on another collection.
type Changes struct {
	list    []change
	counted uint32
	kind    Kind
	depends cache.Dependency
	large   bool // the first edit exceeds mostBytes
}

// The bounds of Extend: of all changes, and of each edit.
const (
	mostChanges = 64
	mostBytes   = 1 << 10
)

// Changes returns those of an edit that is not in place.
func (e *Edit) Changes() Changes {
	return Changes{append([]change(nil), e.changes...), e.counted, e.Kind(), e.depends, e.Size() > mostBytes}
}

// Extend adds the changes of the next edit while they are few and small, and reports whether it has. The
// Dependency stays that of the first.
func (c *Changes) Extend(next *Edit) (extended bool) {
	if c.kind != next.Kind() || next.replaces || next.Len() == 0 {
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
	for _, ch := range c.list {
		switch {
		case ch.removed:
			e.Remove(ch.Name)
		case ch.keepsStamp:
			e.SetDeadline(ch.Name, ch.Deadline())
		default:
			e.SetUntil(ch.Name, ch.Value, ch.Deadline())
		}
		if c.depends == cache.Increments && MemberID(ch.Name) == c.counted {
			e.counted, e.read = c.counted, e.baseStamp(ch.Name)
		}
	}
	e.depends = c.depends
}
