// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"math"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// The versions of a field are ordered by the stamp of the value, and then by when the lifetime was set.
// A change of the lifetime keeps the stamp. So it carries the value along for replicas that lack it, but
// never replaces a concurrent write or undoes a concurrent removal.
//
// Each replica removes an expired field by its own clock (expiry.go). The tombstone has the version
// of the field, and comes directly after it in this order: it keeps out that version and older ones,
// and gives way to a lifetime that another replica has prolonged in time.

// A ttl says when a field expires.
type ttl struct {
	deadline int64  // ms since 1970, the first at which the field is gone; or never
	set      uint64 // the time (cache.Stamp.Time) of the change; not before the member's stamp
}

// noDeadline is the deadline of a lifetime that was taken back.
// It is later than any that Redis takes.
const noDeadline = 1<<47 - 1

// validDeadline returns the nearest deadline that is one.
func validDeadline(deadline int64) int64 { return min(max(deadline, 1), noDeadline-1) }

// ttlOverhead is the most that the encoding adds for a lifetime.
const ttlOverhead = 9 + 9

func (m *Member) timed() bool { return m.expiry.deadline != 0 }

// Deadline returns when a field expires, in ms since 1970, or 0 if it does not.
func (m Member) Deadline() int64 {
	if !m.timed() || m.expiry.deadline == noDeadline {
		return 0
	}
	return m.expiry.deadline
}

// changedAt returns the time of the last change of the value or the lifetime.
func (m *Member) changedAt() uint64 {
	if m.timed() {
		return m.expiry.set
	}
	return m.stamp.Time
}

// supersedes reports whether m is a later version than old. ends says that m is a tombstone and old is not.
func (m *Member) supersedes(old *Member, ends bool) bool {
	if m.stamp != old.stamp {
		return old.stamp.Before(m.stamp)
	}
	if !m.timed() || !old.timed() {
		return m.timed()
	}
	ours, theirs := m.expiry, old.expiry
	order := cmp.Or(cmp.Compare(ours.set, theirs.set), cmp.Compare(ours.deadline, theirs.deadline))
	return order > 0 || (order == 0 && ends)
}

// append appends the encoding; s is the stamp of the member.
func (l *ttl) append(b []byte, s cache.Stamp) []byte {
	b = binary.AppendUvarint(b, l.set-s.Time)
	return binary.AppendUvarint(b, uint64(l.deadline%noDeadline))
}

func readTTL(r *valuecodec.Reader, s cache.Stamp) ttl {
	l := ttl{set: s.Time + r.Uvarint(), deadline: cmp.Or(int64(r.Uvarint()), noDeadline)}
	if max(s.Time, l.set) > math.MaxInt64 || l.deadline > noDeadline {
		r.Fail("a lifetime with a time out of range")
	}
	return l
}

// Deadline returns that of a field, and whether the field exists.
func (c *Collection) Deadline(name string) (deadline int64, found bool) {
	if m, found := c.find(name); found {
		return m.Deadline(), true
	}
	return 0, false
}

// HasTTLs reports whether a field has a lifetime, or one that was taken back.
func (c *Collection) HasTTLs() bool { return c.kind == Hash && c.index.root != nil }

// TTLs counts those fields.
func (c *Collection) TTLs() int {
	if c.kind != Hash {
		return 0
	}
	return c.index.len()
}

// HasTTLs reports whether the edit has set a lifetime, or taken one back.
func (e *Edit) HasTTLs() bool { return e.timed }

// Deadline returns that of a field, with the changes so far; 0 if it has none or does not exist.
func (e *Edit) Deadline(name string) int64 {
	return e.ttl(name).deadline % noDeadline
}

// ttl returns that of a member, with the changes so far; zero if it has none.
func (e *Edit) ttl(name string) ttl {
	if !e.timed && !e.base.HasTTLs() {
		return ttl{}
	}
	if i := e.changeIndex(name); i >= 0 {
		return e.changes[i].expiry
	}
	m, _ := e.base.find(name)
	return m.expiry
}

// SetUntil is Set for a field of a hash that expires at a deadline, in ms since 1970. 0 is none.
func (e *Edit) SetUntil(name, value string, deadline int64) (added bool) {
	if deadline == 0 {
		return e.Set(name, value)
	}
	added = !e.uncount(name)
	e.record(memberChange{Member: e.countTimed(name, value, cache.Stamp{}, validDeadline(deadline))})
	return added
}

// AddUntil is SetUntil with the conditions of Add, for a deadline other than 0.
func (e *Edit) AddUntil(name, value string, deadline int64) {
	e.changes = append(e.changes, memberChange{Member: e.countTimed(name, value, cache.Stamp{}, validDeadline(deadline))})
}

// Rewrite is Set, but a field keeps its lifetime.
func (e *Edit) Rewrite(name, value string) (added bool) {
	return e.SetUntil(name, value, e.Deadline(name))
}

// SetDeadline changes when a field expires, and reports whether the field exists. With 0 it never does.
func (e *Edit) SetDeadline(name string, deadline int64) (found bool) {
	value, found := e.get(name)
	if !found {
		return false
	}
	i := e.changeIndex(name)
	keepsStamp := i < 0 || e.changes[i].keepsStamp
	e.uncountFound(name, value)
	if deadline == 0 {
		deadline = noDeadline
	} else {
		deadline = validDeadline(deadline)
	}
	e.record(memberChange{Member: e.countTimed(name, value, e.baseStamp(name), deadline), keepsStamp: keepsStamp})
	return true
}

// countTimed makes a timed member, and adds it to len and bytes.
func (e *Edit) countTimed(name, value string, s cache.Stamp, deadline int64) Member {
	m := e.arena.member(name, value)
	m.stamp, m.expiry.deadline = s, deadline
	e.len, e.bytes = e.len+1, e.bytes+Hash.size(&m)
	e.timed = true
	return m
}
