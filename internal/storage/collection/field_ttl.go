// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"math"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// The versions of a hash field are ordered by the stamp of the value, and then by the time at which
// the TTL was set. Changing only the TTL keeps the stamp, so it never overrides a concurrent write
// or undoes a concurrent removal. The change still carries the value, for replicas that do not have
// it yet.
//
// Each replica removes an expired field according to its own clock (field_expiry.go), and leaves a
// tombstone that sorts directly after the expired version. The tombstone rejects that version and
// older ones. If another replica extended the TTL in time, its version is newer and restores the
// field.

// A ttl says when a field expires.
type ttl struct {
	deadline int64 // first Unix ms at which the field is gone, or noDeadline
	// set is when the TTL was set, as a cache.Stamp.Time. It is not before the member's stamp.
	set uint64
}

// noDeadline is the deadline of a field whose TTL has been removed. It is later than any deadline
// that Redis accepts.
const noDeadline = 1<<47 - 1

// validDeadline clamps deadline to the range of real deadlines, which excludes 0 and noDeadline.
func validDeadline(deadline int64) int64 { return min(max(deadline, 1), noDeadline-1) }

// ttlOverhead is the maximum number of bytes that a TTL adds to a member's encoding.
const ttlOverhead = 9 + 9

func (m *Member) timed() bool { return m.expiry.deadline != 0 }

// Deadline returns when a field expires, in ms since 1970, or 0 if it does not.
func (m Member) Deadline() int64 {
	if !m.timed() || m.expiry.deadline == noDeadline {
		return 0
	}
	return m.expiry.deadline
}

// changedAt returns the stamp time of the last change to the member's value or TTL.
func (m *Member) changedAt() uint64 {
	if m.timed() {
		return m.expiry.set
	}
	return m.stamp.Time
}

// supersedes reports whether m is a later version than old. isRemoval must be true if m is a
// tombstone and old is not. Such a tombstone wins if both have the same stamp and TTL.
func (m *Member) supersedes(old *Member, isRemoval bool) bool {
	if m.stamp != old.stamp {
		return old.stamp.Before(m.stamp)
	}
	if !m.timed() || !old.timed() {
		return m.timed()
	}
	ours, theirs := m.expiry, old.expiry
	order := cmp.Or(cmp.Compare(ours.set, theirs.set), cmp.Compare(ours.deadline, theirs.deadline))
	return order > 0 || (order == 0 && isRemoval)
}

// append appends the TTL's encoding to b. s is the member's stamp.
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

// Deadline returns when a field expires, in Unix ms, or 0 if the field has no TTL. found reports
// whether the field exists.
func (c *Collection) Deadline(name string) (deadline int64, found bool) {
	if m, found := c.find(name); found {
		return m.Deadline(), true
	}
	return 0, false
}

// HasTTLs reports whether any field has a TTL, or is marked as having had its TTL removed.
func (c *Collection) HasTTLs() bool { return c.kind == Hash && c.index.root != nil }

// Deadline returns when a field expires, including the effect of the changes so far. It returns 0
// if the field has no TTL or does not exist.
func (e *Edit) Deadline(name string) int64 {
	return e.ttl(name).deadline % noDeadline
}

// ttl returns a member's TTL, including the effect of the changes so far, or the zero ttl if it has
// none.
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

// SetUntil writes a hash field that expires at deadline, in Unix ms, and reports whether the field
// is new. A deadline of 0 means no TTL.
func (e *Edit) SetUntil(name, value string, deadline int64) (added bool) {
	if deadline == 0 {
		return e.Set(name, value)
	}
	added = !e.uncount(name)
	e.record(memberChange{Member: e.countTimed(name, value, cache.Stamp{}, validDeadline(deadline))})
	return added
}

// AddUntil adds a hash field that expires at deadline, which must not be 0. The name must be in
// neither the base nor the edit.
func (e *Edit) AddUntil(name, value string, deadline int64) {
	e.changes = append(e.changes, memberChange{Member: e.countTimed(name, value, cache.Stamp{}, validDeadline(deadline))})
}

// Rewrite writes a member but keeps its TTL, and reports whether the member is new.
func (e *Edit) Rewrite(name, value string) (added bool) {
	return e.SetUntil(name, value, e.Deadline(name))
}

// SetDeadline changes when a field expires, and reports whether the field exists. A deadline of 0
// removes the TTL.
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

// countTimed builds a member with a TTL, and adds it to e.len and e.bytes.
func (e *Edit) countTimed(name, value string, s cache.Stamp, deadline int64) Member {
	m := e.arena.member(name, value)
	m.stamp, m.expiry.deadline = s, deadline
	e.len, e.bytes = e.len+1, e.bytes+Hash.size(&m)
	e.timed = true
	return m
}
