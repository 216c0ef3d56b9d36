// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"lateral/cache"
	"lateral/internal/borrow"
)

// An arena has room for the first members of an edit in place, which are often only copied
// over their predecessors.
type arena struct {
	used    int // of members
	filled  int // of bytes, which have the names and values of these
	members [4]timedMember
	bytes   [1024]byte
}

// reset makes all room available again.
func (a *arena) reset() {
	borrow.Release(a.bytes[:a.filled])
	a.used, a.filled = 0, 0
}

// member is newMember; a may be nil.
func (a *arena) member(name, value string) *Member {
	if !a.fits(name, value) {
		return newMember(name, value, cache.Stamp{})
	}
	return a.take(name, value)
}

// timedMember is newTimedMember; a may be nil.
func (a *arena) timedMember(name, value string, s cache.Stamp, l lifetime) *Member {
	if !a.fits(name, value) {
		return newTimedMember(name, value, s, l)
	}
	m := a.take(name, value)
	m.time = timedBit
	m.setStamp(s)
	*m.lifetime() = l
	return m
}

func (a *arena) fits(name, value string) bool {
	return a != nil && a.used < len(a.members) && a.filled+len(name)+len(value) < len(a.bytes)
}

func (a *arena) take(name, value string) *Member {
	m := &a.members[a.used].Member
	m.time = 0
	m.fill(a.bytes[a.filled:], name, value)
	a.used, a.filled = a.used+1, a.filled+len(name)+len(value)
	return m
}

func (a *arena) has(m *Member) bool {
	for i := 0; a != nil && i < a.used; i++ {
		if m == &a.members[i].Member {
			return true
		}
	}
	return false
}

// lasting returns the member, or a copy if it is in the arena.
func (a *arena) lasting(m *Member) *Member {
	switch {
	case !a.has(m):
		return m
	case m.timed():
		return newTimedMember(m.Name, m.Value, m.stamp(), *m.lifetime())
	}
	return newMember(m.Name, m.Value, m.stamp())
}
