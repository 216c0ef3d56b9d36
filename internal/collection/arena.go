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
	members [4]Member
	bytes   [1024]byte
}

// reset makes all room available again.
func (a *arena) reset() {
	borrow.Release(a.bytes[:a.filled])
	a.used, a.filled = 0, 0
}

// member is newMember; a may be nil.
func (a *arena) member(name, value string) *Member {
	if a == nil || a.used == len(a.members) || a.filled+len(name)+len(value) >= len(a.bytes) {
		return newMember(name, value, cache.Stamp{})
	}
	m := &a.members[a.used]
	m.fill(a.bytes[a.filled:], name, value)
	a.used, a.filled = a.used+1, a.filled+len(name)+len(value)
	return m
}

func (a *arena) has(m *Member) bool {
	for i := 0; a != nil && i < a.used; i++ {
		if m == &a.members[i] {
			return true
		}
	}
	return false
}

// lasting returns the member, or a copy if it is in the arena.
func (a *arena) lasting(m *Member) *Member {
	if a.has(m) {
		return newMember(m.Name, m.Value, m.stamp)
	}
	return m
}
