// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"slices"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// Redis lists a small hash in the order in which its fields were added, and programs read such replies by position.
// So a plain hash is not sorted while it is a single leaf: a new field goes to the end, and a search reads the leaf
// from its beginning. The leaf is sorted when it is split.
//
// The order needs no bytes. Operations and encodings list the fields in it, and copies add them in turn. No logged
// operation names a rank of a hash, so copies that differ in order still have the same fields.

// KeepsOrder reports whether the collection is a hash that lists its fields in the order of insertion while it is small.
func (c *Collection) KeepsOrder() bool { return c.members.keepsOrder }

// isUnsorted reports whether the tree is a leaf in the order of insertion.
func (t *tree) isUnsorted() bool { return t.keepsOrder && t.root != nil && t.root.children == nil }

// sortByHash brings an unsorted leaf into the order of its tree.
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

// CollectInOrder is Collect for a reader that lists the members: a small hash keeps the order of the delta. The
// result must not serve as a replica that merges, because those are equal only if they are sorted.
func (d *Delta) CollectInOrder() *Collection {
	c := Empty(d.kind).Fork()
	hasMembers := c.applyHeader(d)
	c.members.keepsOrder = d.kind == Hash
	if hasMembers {
		c.applyMembers(d, 1)
	}
	return c
}

// InOrder returns an encoded collection as the result of CollectInOrder. It leaves a malformed one as it is, for
// its reader to report.
func InOrder(encoded cache.Value) cache.Value {
	d, err := Decode(encoded.Bytes)
	if err != nil {
		return encoded
	}
	return d.CollectInOrder().Value()
}

// removeIfExpired precedes the replay of a write to a field. Expiries are not logged, so a copy may still hold a field
// that its writer had dropped by the time of the change, and has added at the end.
func (c *Collection) removeIfExpired(name string) {
	if !c.members.isUnsorted() || !c.Due(c.born.UnixMilli()) {
		return
	}
	if deadline, _ := c.Deadline(name); deadline != 0 && deadline <= c.born.UnixMilli() {
		c.remove(name)
	}
}

// maySort reports whether an edit of an unsorted leaf, or its inverse, may split the leaf on the way.
func (e *Edit) maySort(added int) bool {
	bytes := len(e.base.members.root.data)
	for i := range e.changes {
		m := &e.changes[i].Member
		if e.changes[i].removed {
			continue
		}
		bytes += Hash.size(m)
		if len(m.Value) > MaxMutable { // the leaf only refers to it
			bytes -= len(m.Value)
		}
	}
	return e.base.Len()+added > maxLeafMembers || bytes > maxLeafBytes
}

// appendMoves ends the inverse of an edit of an unsorted leaf. The fields that the edit removes have been added again
// at the end, and go back to their ranks, the lowest first.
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

// moveForward gives a field of an unsorted leaf a lower rank.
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
