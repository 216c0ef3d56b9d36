// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// Redis lists the fields of a small hash in the order in which they were added, and some clients
// read such replies by position. A plain hash is therefore kept unsorted while it fits in a single
// leaf: a new field is appended, and a lookup scans the leaf. The leaf is sorted when it is split.
//
// The order takes no extra space. Operations and encodings list the fields in insertion order, and
// replicas add them in that order. No logged operation refers to a hash field by rank, so replicas
// whose order differs still have the same fields.

// KeepsOrder reports whether the collection is a hash that lists its fields in the order of insertion while it is small.
func (c *Collection) KeepsOrder() bool { return c.members.keepsOrder }

// isUnsorted reports whether the tree is a leaf in the order of insertion.
func (t *tree) isUnsorted() bool { return t.keepsOrder && t.root != nil && t.root.children == nil }

// sortByHash sorts a leaf that is in insertion order by the hashes of its names.
func (n *treeNode) sortByHash() {
	type sortable struct {
		key         uint64
		name, bytes string
	}
	records := make([]sortable, 0, maxLeafMembers+1)
	var r leafRecord
	for at := 0; at < len(n.data); {
		next := n.parse(byHash, at, &r)
		records = append(records, sortable{hashKey(r.name), r.name, view(n.data[at:next])})
		at = next
	}
	slices.SortFunc(records, func(a, b sortable) int { return cmp.Or(cmp.Compare(a.key, b.key), compareTexts(a.name, b.name)) })
	n.data, n.reused = allocate(len(n.data)), false
	for _, one := range records {
		n.data = append(n.data, one.bytes...)
	}
	n.findLast()
}

// CollectInOrder builds the collection that d describes. A small hash keeps its fields in the order
// in which d lists them. The result is for readers that list the members. It must not be used as a
// replica that merges deltas, because replicas receive deltas in different orders and would list
// their fields differently.
func (d *Delta) CollectInOrder() *Collection {
	c := Empty(d.kind).Fork()
	hasMembers := c.applyHeader(d)
	c.members.keepsOrder = d.kind == Hash
	if hasMembers {
		c.applyMembers(d, 1)
	}
	return c
}

// InOrder decodes a collection with Delta.CollectInOrder. It returns a malformed value unchanged,
// so that the code that reads the value reports the error.
func InOrder(encoded cache.Value) cache.Value {
	d, err := Decode(encoded.Bytes)
	if err != nil {
		return encoded
	}
	return d.CollectInOrder().Value()
}

// removeIfExpired removes a field that has expired, before a write to it is replayed. Expiry is not
// logged. If the primary expired the field and then wrote it again, the field is last in the
// primary's insertion order. A replica that overwrote its old copy would leave the field in its old
// position.
func (c *Collection) removeIfExpired(name string) {
	if !c.members.isUnsorted() || !c.Due(c.born.UnixMilli()) {
		return
	}
	if deadline, _ := c.Deadline(name); deadline != 0 && deadline <= c.born.UnixMilli() {
		c.remove(name)
	}
}

// maySort reports whether applying or undoing the edit might split the unsorted leaf, which would
// lose the insertion order. added is the number of new fields.
func (e *Edit) maySort(added int) bool {
	bytes := len(e.base.members.root.data)
	for i := range e.changes {
		m := &e.changes[i].Member
		if e.changes[i].removed {
			continue
		}
		bytes += Hash.size(m)
		if len(m.Value) > MaxMutable { // a long value is stored outside the leaf
			bytes -= len(m.Value)
		}
	}
	return e.base.Len()+added > maxLeafMembers || bytes > maxLeafBytes
}

// appendMoves appends the operations that restore a small hash's insertion order during a rollback.
// The rollback first adds the removed fields again, which puts them at the end. These operations
// move them back to their original ranks, lowest rank first.
func (e *Edit) appendMoves(b []byte) []byte {
	if !slices.ContainsFunc(e.changes, func(ch memberChange) bool { return ch.removed }) {
		return b
	}
	var rank uint64
	for m := range e.base.members.all {
		if i := e.changeIndex(m.Name); i >= 0 && e.changes[i].removed {
			b = binary.AppendUvarint(valuecodec.AppendText(append(b, opMove), m.Name), rank)
		}
		rank++
	}
	return b
}

// moveForward moves a field of an unsorted leaf to the given rank, if that is lower than its
// current rank.
func (c *Collection) moveForward(name string, rank uint64) {
	if !c.members.isUnsorted() {
		return
	}
	var at treeCursor
	c.seek(&at, name)
	if !at.found || rank >= uint64(at.at.index) {
		return
	}
	n := at.leaf
	to, from := n.spotOf(int(rank)).offset, at.at.offset
	moved := slices.Clone(n.data[from:n.nextOffset(from)])
	copy(n.data[to+len(moved):], n.data[to:from])
	copy(n.data[to:], moved)
	n.findLast()
}
