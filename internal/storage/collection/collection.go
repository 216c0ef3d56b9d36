// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"
	"slices"
	"unsafe"

	"lateral/cache"
)

// A Collection is one version of a hash, a set, a sorted set, a list or a stream. Only a result of
// Fork may be changed.
type Collection struct {
	loans loans // active only in the copy that View or Edit.Base lends
	header
	members  tree                   // by rank, each newer than header.cleared
	index    tree                   // a sorted set by name, if it has several leaves; the timed fields of a hash; the pending entries of a stream
	bytes    int                    // the sum of their sizes
	checksum uint64                 // the sum of their checksums
	newest   uint64                 // no member has a later stamp or lifetime (Member.changedAt)
	removed  [2]tombstoneGeneration // tombstones, the young ones first
	purged   uint64                 // see Purged
	owner    owner                  // the nodes that have it are in no other collection

	plain        bool // see plain.go
	stateWritten bool // by the last change of a plain stream
}

// A tombstoneGeneration is a group of tombstones that are purged together.
type tombstoneGeneration struct {
	members tree
	bytes   int
	newest  uint64 // the largest time of their stamps
	until   uint64 // the time (cache.Stamp.Time) at which the last of them arrived
}

var empty = func() (all [Stream + 1]Collection) {
	for kind, o := range orders {
		all[kind] = Collection{header: header{kind: Kind(kind)}, members: tree{order: o.members}, index: tree{order: o.index, isIndex: true}}
	}
	return all
}()

// Empty returns a collection without members.
func Empty(k Kind) *Collection { return &empty[k] }

// Len counts the members.
func (c *Collection) Len() int { return c.members.len() }

// Get returns the value of a member.
func (c *Collection) Get(name string) (value string, ok bool) {
	value, ok = c.get(name)
	return c.lendValue(value), ok
}

// Has reports whether a name is a member.
func (c *Collection) Has(name string) bool { return c.lookup(name, new(leafRecord)) != nil }

// SameMembers reports in constant time whether two snapshots are known to have the same members.
func (c *Collection) SameMembers(other *Collection) bool { return c.members == other.members }

// At returns the member of a rank from 0 to Len()-1. Ranks are by score, by position, by insertion
// (insertion.go), or else in hash order.
func (c *Collection) At(rank int) Member { return c.lend(c.members.at(rank)) }

// All yields the members by rank.
func (c *Collection) All() iter.Seq[Member] {
	return c.Range(0, c.Len(), false)
}

// Range yields the members of the ranks [from, to), with reverse the last one first.
func (c *Collection) Range(from, to int, reverse bool) iter.Seq[Member] {
	return func(yield func(Member) bool) {
		if reverse {
			c.members.walkBack(from, to, c.lending(yield))
		} else {
			c.members.walk(from, to, c.lending(yield))
		}
	}
}

// Search returns the rank of the first member for which reached is true, as sort.Search does.
func (c *Collection) Search(reached func(Member) bool) int {
	return c.members.search(c.lending(reached))
}

// Scan returns about n members from a cursor on, and the next cursor, 0 at the end. A member
// that is there from the first call to the last is returned exactly once.
func (c *Collection) Scan(cursor uint64, n int) (found []Member, next uint64) {
	hashed := c.members
	if c.kind == SortedSet {
		hashed = c.index
	}
	if hashed.root == nil || hashed.isUnsorted() { // one leaf, in the order of scores or of insertion
		return slices.DeleteFunc(slices.Collect(c.All()), func(m Member) bool { return hashKey(m.Name) < cursor }), 0
	}
	found = make([]Member, 0, min(max(n, 0), c.Len())+1) // growing it would leave four times its size as garbage
	hashed.walk(hashed.rank(cursor, ""), c.Len(), func(m Member) bool {
		key := hashed.order.key(&m)
		if len(found) >= n && key != cursor {
			next = key
			return false
		}
		found, cursor = append(found, c.lend(m)), key
		return true
	})
	return found, next
}

// Value returns the collection as a region holds it.
func (c *Collection) Value() cache.Value { return cache.Value{Held: c, Form: cache.FormCollection} }

// Size is at least the length of the encoding.
func (c *Collection) Size() int {
	return headerSize + c.bytes + c.removed[0].bytes + c.removed[1].bytes
}

// Weight estimates the heap that the collection takes as objects.
func (c *Collection) Weight() int {
	return int(unsafe.Sizeof(*c)) + c.members.weight() + c.index.weight() + c.removed[0].members.weight() + c.removed[1].members.weight()
}

// Checksum covers the versions of all members. It leaves out tombstones, which replicas purge
// at different times. That of a plain collection is its PlainChecksum.
func (c *Collection) Checksum() uint64 {
	if c.plain {
		return c.PlainChecksum()
	}
	return c.checksum
}

// PlainChecksum is the size of the members, which shows the expiry of a field. It is the same with and without versions.
func (c *Collection) PlainChecksum() uint64 { return uint64(c.bytes) }

// Encode returns the encoding of the whole collection.
func (c *Collection) Encode() string { return c.Whole().Encode() }

// Whole returns the delta that has all members and tombstones.
func (c *Collection) Whole() *Delta {
	d := &Delta{header: c.header, written: slices.AppendSeq(make([]Member, 0, c.Len()), c.versions)}
	for _, g := range c.removed {
		d.removed = slices.AppendSeq(d.removed, g.members.all)
	}
	return d
}

// Unchanged returns the delta without members, which goes with a new lifetime.
func (c *Collection) Unchanged() *Delta { return &Delta{header: c.header} }
