// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"
	"slices"

	"lateral/cache"
	"lateral/internal/borrow"
)

// A Collection is one version of a hash, a set, a sorted set, a list or a stream. Only Apply and
// Purge change it.
type Collection struct {
	loans loans // active only in the copy that View or Edit.Base lends
	header
	byName   *node         // all members, each newer than header.cleared
	byScore  *node         // the members of a sorted set; the timed ones of a hash; the pending entries of a stream
	bytes    int           // the sum of their sizes
	checksum uint64        // the sum of their checksums
	newest   uint64        // no member has a later stamp or lifetime (Member.changed)
	removed  [2]generation // tombstones, the young ones first
	forked   uint64        // newest as of Fork: later members are in no other collection
	purged   uint64        // see Purged
	owner    owner         // the nodes that have it are in no other collection
	finger   Finger        // a hint, which may be stale
}

// A generation is a group of tombstones that are purged together.
type generation struct {
	members *node
	bytes   int
	newest  uint64 // the largest time of their stamps
	until   uint64 // the time (cache.Stamp.Time) at which the last of them arrived
}

var empty = [...]Collection{
	Hash:      {header: header{kind: Hash}},
	Set:       {header: header{kind: Set}},
	SortedSet: {header: header{kind: SortedSet}},
	List:      {header: header{kind: List}},
	Stream:    {header: header{kind: Stream}},
}

// Empty returns a collection without members.
func Empty(k Kind) *Collection { return &empty[k] }

// Len counts the members.
func (c *Collection) Len() int { return c.byName.len() }

// Get returns the value of a member.
func (c *Collection) Get(name string) (value string, ok bool) {
	if m := c.byName.find(c.kind.key(name), name); m != nil {
		return c.lendValue(m.Value), true
	}
	return "", false
}

// Has reports whether a name is a member.
func (c *Collection) Has(name string) bool { return c.byName.find(c.kind.key(name), name) != nil }

// SameMembers reports in constant time whether two snapshots are known to have the same members.
func (c *Collection) SameMembers(other *Collection) bool { return c.byName == other.byName }

// ranked is the tree that gives ranks: by score, by position, or else in hash order.
func (c *Collection) ranked() *node {
	if c.kind == SortedSet {
		return c.byScore
	}
	return c.byName
}

// At returns the member of a rank from 0 to Len()-1.
func (c *Collection) At(rank int) *Member { return c.lend(c.ranked().at(rank).member) }

// All yields the members by rank.
func (c *Collection) All() iter.Seq[*Member] {
	if borrow.Checked && c.loans.active() {
		return c.Range(0, c.Len(), false)
	}
	return c.ranked().all
}

// Range yields the members of the ranks [from, to), with reverse the last one first.
func (c *Collection) Range(from, to int, reverse bool) iter.Seq[*Member] {
	return func(yield func(*Member) bool) { c.ranked().walk(from, to, reverse, c.lending(yield)) }
}

// Search returns the rank of the first member for which reached is true, as sort.Search does.
func (c *Collection) Search(reached func(*Member) bool) int {
	return c.ranked().search(func(n item) bool { return reached(c.lend(n.member)) })
}

// Scan returns about n members from a cursor on, and the next cursor, 0 at the end. A member
// that is there from the first call to the last is returned exactly once.
func (c *Collection) Scan(cursor uint64, n int) (found []*Member, next uint64) {
	from := c.byName.search(func(n item) bool { return n.key >= cursor })
	for rank := from; rank < c.Len(); rank++ {
		at := c.byName.at(rank)
		if len(found) >= n && at.key != cursor {
			return found, at.key
		}
		found, cursor = append(found, c.lend(at.member)), at.key
	}
	return found, 0
}

// Value returns the collection as a region holds it.
func (c *Collection) Value() cache.Value { return cache.Value{Held: c, Form: cache.FormCollection} }

// Size is at least the length of the encoding.
func (c *Collection) Size() int {
	return headerSize + c.bytes + c.removed[0].bytes + c.removed[1].bytes
}

// Checksum covers the versions of all members. It leaves out tombstones, which replicas purge
// at different times.
func (c *Collection) Checksum() uint64 { return c.checksum }

// Encode returns the encoding of the whole collection.
func (c *Collection) Encode() string { return c.Whole().Encode() }

// Whole returns the delta that has all members and tombstones.
func (c *Collection) Whole() *Delta {
	d := &Delta{header: c.header, written: slices.AppendSeq(make([]*Member, 0, c.Len()), c.byName.all)}
	for _, g := range c.removed {
		d.removed = slices.AppendSeq(d.removed, g.members.all)
	}
	return d
}

// Unchanged returns the delta without members, which goes with a new lifetime.
func (c *Collection) Unchanged() *Delta { return &Delta{header: c.header} }
