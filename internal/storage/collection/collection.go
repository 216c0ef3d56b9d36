// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"iter"
	"slices"
	"unsafe"

	"lateral/internal/base/cache"
)

// A Collection is one version of a hash, set, sorted set, list or stream. It is immutable, except
// that the result of Fork may be modified until a reader sees it.
type Collection struct {
	loans loans // tracks strings lent to a callback, in race builds; see lend.go
	header
	// members holds all members in rank order. Their stamps are newer than header.cleared.
	members tree
	// index is a secondary tree. For a sorted set with several leaves it holds the members by name,
	// for a hash the fields with a TTL by deadline, and for a stream the pending entries by
	// consumer.
	index    tree
	bytes    int                    // total size of the members
	checksum uint64                 // sum of the members' checksums
	newest   uint64                 // upper bound on Member.changedAt of all members
	removed  [2]tombstoneGeneration // tombstones: [0] is the young generation, [1] the old
	purged   uint64                 // stamp time up to which tombstones may have been dropped
	owner    owner                  // tree nodes with this owner belong to this collection alone

	plain bool // members have no versions; see plain.go
	// the last change wrote the StreamState; only for a stream without member versions
	stateWritten bool
}

// A tombstoneGeneration is a group of tombstones that are purged together.
type tombstoneGeneration struct {
	members tree
	bytes   int
	newest  uint64 // the latest stamp time of any tombstone in the group
	until   uint64 // when the last tombstone arrived, as a cache.Stamp.Time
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

// SameMembers reports, in constant time, whether c and other share the same tree of members. It may
// return false even though their members are equal.
func (c *Collection) SameMembers(other *Collection) bool { return c.members == other.members }

// At returns the member with the given rank, from 0 to Len()-1. Sorted sets are ranked by score,
// lists and streams by position, and a database's small hashes by insertion order. Other hashes and
// sets are ranked by the hash of the name.
func (c *Collection) At(rank int) Member { return c.lend(c.members.at(rank)) }

// All yields the members by rank.
func (c *Collection) All() iter.Seq[Member] {
	return c.Range(0, c.Len(), false)
}

// Range yields the members with ranks in [from, to), in descending order if reverse is set.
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

// Scan returns about n members starting at cursor, and the cursor for the next call, which is 0 at
// the end. A member that exists from the first call to the last is returned exactly once.
func (c *Collection) Scan(cursor uint64, n int) (found []Member, next uint64) {
	hashed := c.members
	if c.kind == SortedSet {
		hashed = c.index
	}
	if hashed.root == nil || hashed.isUnsorted() { // a single leaf in score or insertion order: return the rest in one call
		return slices.DeleteFunc(slices.Collect(c.All()), func(m Member) bool { return hashKey(m.Name) < cursor }), 0
	}
	found = make([]Member, 0, min(max(n, 0), c.Len())+1) // preallocated, since growing would leave four times its size as garbage
	hashed.walk(hashed.rank(cursor, ""), c.Len(), func(m Member) bool {
		key := hashed.order.key(&m)
		// Stop only between different hashes, because the cursor cannot point into a run of equal
		// ones.
		if len(found) >= n && key != cursor {
			next = key
			return false
		}
		found, cursor = append(found, c.lend(m)), key
		return true
	})
	return found, next
}

// Value wraps the collection in a cache.Value.
func (c *Collection) Value() cache.Value { return cache.Value{Held: c, Form: cache.FormCollection} }

// Size returns an upper bound on the length of the collection's encoding.
func (c *Collection) Size() int {
	return headerSize + c.bytes + c.removed[0].bytes + c.removed[1].bytes
}

// Weight estimates the heap used by the collection in its unpacked form, in bytes.
func (c *Collection) Weight() int {
	return int(unsafe.Sizeof(*c)) + c.members.weight() + c.index.weight() + c.removed[0].members.weight() + c.removed[1].members.weight()
}

// Checksum returns a checksum over the versions of all members. It excludes tombstones, which
// replicas purge at different times. If the members have no versions, as in a database, it returns
// PlainChecksum.
func (c *Collection) Checksum() uint64 {
	if c.plain {
		return c.PlainChecksum()
	}
	return c.checksum
}

// PlainChecksum returns the total size of the members, as a checksum that does not depend on member
// versions. It is enough to reveal that a field has expired on one replica but not on another.
func (c *Collection) PlainChecksum() uint64 { return uint64(c.bytes) }

// Encode returns the encoding of the whole collection.
func (c *Collection) Encode() string { return c.Whole().Encode() }

// Whole returns a delta that contains all of the collection's members and tombstones.
func (c *Collection) Whole() *Delta {
	d := &Delta{header: c.header, written: slices.AppendSeq(make([]Member, 0, c.Len()), c.versions)}
	for _, g := range c.removed {
		d.removed = slices.AppendSeq(d.removed, g.members.all)
	}
	return d
}

// Unchanged returns a delta without members. It accompanies a write that changes only the key's
// TTL.
func (c *Collection) Unchanged() *Delta { return &Delta{header: c.header} }
