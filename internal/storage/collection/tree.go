// SPDX-License-Identifier: Apache-2.0

package collection

import "sort"

// A tree is a copy-on-write B+ tree of members. The sizes of subtrees give ranks.
type tree struct {
	root    *treeNode // nil if it is empty; no node is
	order   sortOrder
	isIndex bool // its long texts are those of another tree, and weigh nothing here

	keepsOrder bool   // see insertion.go
	expected   uint16 // see Collection.expect
}

// A treeNode has children, or is a leaf.
type treeNode struct {
	children []childRef
	size     int // members below it
	weight   int // the heap that it takes, with all below it
	owner    owner

	data       []byte   // see record.go
	long       []string // texts that data refers to; "" is a free slot
	longWeight int
	fields     string // see sharesFields
	base       uint64 // from which numbered names count
	last       int32  // the offset of the last record, or unknownOffset
	reused     bool   // data is the buffer of an Unpacker
}

// A childRef has no member before its key and name. These mean nothing for the first child of a node.
type childRef struct {
	key  uint64
	name string
	node *treeNode
	size int // that of the node, whose load would be a cache miss
}

func (t tree) len() int {
	if t.root == nil {
		return 0
	}
	return t.root.size
}

func (t tree) weight() int {
	if t.root == nil {
		return 0
	}
	return t.root.weight
}

// childFor returns the index of the child that a member belongs in. A binary search would wait for a cache miss and
// a mispredicted branch at each step.
func (n *treeNode) childFor(key uint64, name string) int {
	children, i := n.children, 1
	for i < len(children) && children[i].key < key {
		i++
	}
	for i < len(children) && children[i].key == key && children[i].name <= name {
		i++
	}
	return i - 1
}

// childAt returns the index of the child that has a rank, and the rank in it.
func (n *treeNode) childAt(rank int) (i, inner int) {
	last := len(n.children) - 1
	if before := n.size - n.children[last].size; rank >= before {
		return last, rank - before
	}
	for ; rank >= n.children[i].size; i++ {
		rank -= n.children[i].size
	}
	return i, rank
}

func sizeOf(children []childRef) (size int) {
	for i := range children {
		size += children[i].size
	}
	return size
}

// lookup reads the record with the key and the name of a member, and returns its leaf; nil if there is none.
func (t tree) lookup(like *Member, r *leafRecord) *treeNode {
	n := t.root
	if n == nil {
		return nil
	}
	key := t.order.key(like)
	for n.children != nil {
		n = n.children[n.childFor(key, like.Name)].node
	}
	var found bool
	if t.isUnsorted() || (t.order == byHash && len(like.Name) <= maxShortName) {
		n.prefetch()
		_, found = n.scan(like.Name, r)
	} else {
		var at recordPos
		at, found = n.seek(t.order, key, like.Name)
		if found {
			n.parse(t.order, at.offset, r)
		}
	}
	if !found {
		return nil
	}
	return n
}

// find returns the member with the key and the name of another.
func (t tree) find(like *Member) (m Member, found bool) {
	var r leafRecord
	leaf := t.lookup(like, &r)
	if leaf == nil {
		return m, false
	}
	return leaf.member(t.order, &r, new(arena)), true
}

// rank counts the members before a key and a name.
func (t tree) rank(key uint64, name string) (rank int) {
	n := t.root
	if n == nil {
		return 0
	}
	for n.children != nil {
		i := n.childFor(key, name)
		rank, n = rank+sizeOf(n.children[:i]), n.children[i].node
	}
	at, _ := n.seek(t.order, key, name)
	return rank + at.index
}

// leafAt returns the leaf that has a rank, and the index in it.
func (n *treeNode) leafAt(rank int) (leaf *treeNode, index int) {
	for n.children != nil {
		i, inner := n.childAt(rank)
		n, rank = n.children[i].node, inner
	}
	return n, rank
}

// recordAt reads the record of a rank, which must exist, and returns its leaf.
func (t tree) recordAt(rank int, r *leafRecord) *treeNode {
	leaf, index := t.root.leafAt(rank)
	leaf.parse(t.order, leaf.spotOf(index).offset, r)
	return leaf
}

func (t tree) at(rank int) Member {
	var r leafRecord
	return t.recordAt(rank, &r).member(t.order, &r, new(arena))
}

func (t tree) keyAt(rank int) uint64 {
	var r leafRecord
	t.recordAt(rank, &r)
	return r.key(t.order)
}

// subtree returns the subtree of a node.
func (t tree) subtree(n *treeNode) tree { return tree{root: n, order: t.order} }

// search returns the rank of the first member for which reached is true, as sort.Search does.
func (t tree) search(reached func(Member) bool) (rank int) {
	n := t.root
	if n == nil {
		return 0
	}
	for n.children != nil {
		i := sort.Search(len(n.children)-1, func(i int) bool { return reached(t.subtree(n.children[i+1].node).at(0)) })
		rank, n = rank+sizeOf(n.children[:i]), n.children[i].node
	}
	var all offsets
	var r leafRecord
	var room arena
	n.fillOffsets(&all)
	return rank + sort.Search(n.size, func(i int) bool {
		n.parse(t.order, int(all[i]), &r)
		return reached(n.member(t.order, &r, &room))
	})
}

// walk yields the members of the ranks [from, to).
func (t tree) walk(from, to int, yield func(Member) bool) {
	var r leafRecord
	var room arena
	for from, to = max(from, 0), min(to, t.len()); from < to; {
		leaf, index := t.root.leafAt(from)
		for at := leaf.spotOf(index).offset; at < len(leaf.data) && from < to; from++ {
			at = leaf.parse(t.order, at, &r)
			if !yield(leaf.member(t.order, &r, &room)) {
				return
			}
		}
	}
}

// walkBack is walk with the last member first.
func (t tree) walkBack(from, to int, yield func(Member) bool) {
	var all offsets
	var r leafRecord
	var room arena
	for from, to = max(from, 0), min(to, t.len()); from < to; {
		leaf, index := t.root.leafAt(to - 1)
		leaf.fillOffsets(&all)
		for ; index >= 0 && from < to; index, to = index-1, to-1 {
			leaf.parse(t.order, int(all[index]), &r)
			if !yield(leaf.member(t.order, &r, &room)) {
				return
			}
		}
	}
}

func (t tree) all(yield func(Member) bool) { t.walk(0, t.len(), yield) }
