// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"math/rand/v2"
	"runtime"
	"slices"
	"sort"
)

// A node is the root of a copy-on-write B+ tree, ordered by key and then by the member's name.
// The sizes of subtrees give ranks. nil is the empty tree.
type node struct {
	items    []item  // in an inner node, the first of each child
	children []child // nil in a leaf
	size     int
	owner    owner
}

type item struct {
	key    uint64 // decides nearly every comparison without loading the member
	member *Member
}

type child struct {
	node *node
	size int // that of the node, whose load would be a cache miss
}

// A node other than the root has at least minItems and fewer than maxItems.
const (
	minItems = 8
	maxItems = 32
)

// An owner is one writer. It changes the nodes that it has made in place, since no reader has
// seen them yet, and copies all others.
type owner uint64

func newOwner() owner { return owner(rand.Uint64()) }

func (o owner) own(n *node) *node {
	if n.owner == o {
		return n
	}
	return &node{append(make([]item, 0, len(n.items)+1), n.items...), slices.Clone(n.children), n.size, o}
}

func (n *node) len() int {
	if n == nil {
		return 0
	}
	return n.size
}

// seek returns the index of the child that a member belongs in, or its index in a leaf. A linear
// scan mispredicts one branch, and its cache lines are loaded in parallel. Neither lastUpTo nor one
// allocation for a node and its items is faster.
func (n *node) seek(key uint64, name string) (i int, found bool) {
	items := n.items
	if last := len(items) - 1; last > 0 {
		before := &items[last-1]
		if before.key < key || (before.key == key && before.member.Name < name) {
			i = last // the tail of a list or a stream
		}
	}
	for i < len(items) && items[i].key < key {
		i++
	}
	ties := i
	if i < len(items) && items[len(items)-1].key == key {
		ties = len(items)
	}
	for ties < len(items) && items[ties].key == key {
		ties++
	}
	switch {
	case ties-i <= manyTies:
	case name < items[i+1].member.Name: // the head of a queue, or the groups before their pending entries
		ties = i + 1
	case name >= items[ties-1].member.Name: // the next entry of a stream within one millisecond
		i = ties - 1
	case n.children == nil:
		load(items[i:ties])
	}
	for ties-i > 1 { // not by strings.Compare, for which the name would escape to the heap
		if middle := (i + ties) / 2; items[middle].member.Name <= name {
			i = middle
		} else {
			ties = middle
		}
	}
	if i < ties {
		nearest := items[i].member.Name
		if nearest == name {
			return i, true
		}
		if nearest < name {
			i++
		}
	}
	if n.children != nil && i > 0 {
		i--
	}
	return i, false
}

// manyTies is the number of equal keys from which it pays to load all their members, as among the pending
// entries of a stream. These cache misses overlap, and those of a binary search do not.
const manyTies = 7

func load(items []item) {
	loaded := 0
	for _, it := range items {
		if name := it.member.Name; name != "" {
			loaded += int(name[len(name)-1])
		}
	}
	runtime.KeepAlive(loaded)
}

func (n *node) find(key uint64, name string) *Member {
	for n != nil {
		i, found := n.seek(key, name)
		if found {
			return n.items[i].member
		}
		if n.children == nil {
			break
		}
		n = n.children[i].node
	}
	return nil
}

// search returns the rank of the first item for which reached is true, as sort.Search does.
func (n *node) search(reached func(item) bool) (rank int) {
	for n != nil {
		i := sort.Search(len(n.items), func(i int) bool { return reached(n.items[i]) })
		if i == 0 || n.children == nil {
			return rank + i
		}
		rank, n = rank+sizeOf(n.children[:i-1]), n.children[i-1].node
	}
	return 0
}

func sizeOf(children []child) (size int) {
	for _, c := range children {
		size += c.size
	}
	return size
}

// at returns the item of a rank, which must exist.
func (n *node) at(rank int) item {
	for n.children != nil && rank > 0 {
		i := len(n.children) - 1
		if before := n.size - n.children[i].size; rank >= before {
			rank -= before
		} else {
			for i = 0; rank >= n.children[i].size; i++ {
				rank -= n.children[i].size
			}
		}
		n = n.children[i].node
	}
	return n.items[rank]
}

// walk yields the members of the ranks [from, to) and reports whether yield wants more.
func (n *node) walk(from, to int, reverse bool, yield func(*Member) bool) bool {
	if n == nil {
		return true
	}
	passed := 0
	for i := range n.items {
		first, size := passed, 1
		if reverse {
			i = len(n.items) - 1 - i
		}
		if n.children != nil {
			size = n.children[i].size
		}
		passed += size
		if reverse {
			first = n.size - passed
		}
		switch {
		case first >= to && !reverse:
			return true
		case first >= to || first+size <= from:
		case n.children == nil:
			if !yield(n.items[i].member) {
				return false
			}
		case !n.children[i].node.walk(from-first, to-first, reverse, yield):
			return false
		}
	}
	return true
}

func (n *node) all(yield func(*Member) bool) { n.walk(0, n.len(), false, yield) }

// put adds a member to a tree, or replaces and returns the one with its key and name.
func (o owner) put(root **node, key uint64, m *Member) (old *Member) {
	if *root == nil {
		*root = &node{items: []item{{key, m}}, size: 1, owner: o}
		return nil
	}
	n, old := o.write(*root, key, m.Name, m)
	*root = o.newRoot(n)
	return old
}

// remove takes a member out of a tree and returns it, or nil.
func (o owner) remove(root **node, key uint64, name string) *Member {
	if *root == nil {
		return nil
	}
	n, old := o.write(*root, key, name, nil)
	*root = o.newRoot(n)
	return old
}

func (o owner) newRoot(n *node) *node {
	switch {
	case n.size == 0:
		return nil
	case len(n.children) == 1:
		return n.children[0].node
	case len(n.items) >= maxItems:
		n = &node{[]item{n.items[0]}, []child{{n, n.size}}, n.size, o}
		n.split(0)
	}
	return n
}

// write stores a member below n, or with nil removes it. The caller rebalances the result.
func (o owner) write(n *node, key uint64, name string, m *Member) (_ *node, old *Member) {
	n = o.own(n)
	switch i, found := n.seek(key, name); {
	case n.children != nil:
		var below *node
		below, old = o.write(n.children[i].node, key, name, m)
		n.size += below.size - n.children[i].size
		n.link(i, below)
		if len(below.items) < minItems {
			i = min(i, len(n.items)-2)
			n.join(i)
		}
		if len(n.children[i].node.items) >= maxItems {
			n.split(i)
		}
	case found && m == nil:
		old = n.items[i].member
		n.items, n.size = slices.Delete(n.items, i, i+1), n.size-1
	case found:
		old, n.items[i].member = n.items[i].member, m
	case m != nil:
		n.items, n.size = append(n.items, item{}), n.size+1
		copy(n.items[i+1:], n.items[i:])
		n.items[i] = item{key, m}
	}
	return n, old
}

func (n *node) link(i int, below *node) {
	n.items[i], n.children[i] = below.items[0], child{below, below.size}
}

// split halves a child. Both nodes are owned.
func (n *node) split(i int) {
	left := n.children[i].node
	right := &node{items: takeHalf(&left.items), owner: n.owner}
	right.size = len(right.items)
	if left.children != nil {
		right.children = takeHalf(&left.children)
		right.size = sizeOf(right.children)
	}
	left.size -= right.size
	n.link(i, left)
	n.items = slices.Insert(n.items, i+1, right.items[0])
	n.children = slices.Insert(n.children, i+1, child{right, right.size})
}

func takeHalf[T any](s *[]T) []T {
	upper := append(make([]T, 0, maxItems), (*s)[len(*s)/2:]...)
	*s = slices.Delete(*s, len(*s)/2, len(*s))
	return upper
}

// join makes one child of children i and i+1 of an owned node.
func (n *node) join(i int) {
	left, right := n.owner.own(n.children[i].node), n.children[i+1].node
	left.items = append(left.items, right.items...)
	left.children = append(left.children, right.children...)
	left.size += right.size
	if right.owner == n.owner {
		right.items = nil // a Finger may point at it
	}
	n.link(i, left)
	n.items, n.children = slices.Delete(n.items, i+1, i+2), slices.Delete(n.children, i+1, i+2)
}
