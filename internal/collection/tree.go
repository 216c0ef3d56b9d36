// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"math/rand/v2"
	"strings"
)

// A node is the root of a persistent weight-balanced tree, ordered by key and then by the
// member's name. The sizes that keep it balanced also give ranks. nil is the empty tree.
type node struct {
	left, right *node
	member      *Member
	key         uint64 // decides nearly every comparison without loading the member
	size        int
	owner       owner
}

// An owner is one merge. It changes the nodes that it has made in place, since no reader has
// seen them yet, and copies all others.
type owner uint64

func newOwner() owner { return owner(rand.Uint64()) }

func (o owner) own(n *node) *node {
	if n.owner == o {
		return n
	}
	c := *n
	c.owner = o
	return &c
}

func (n *node) len() int {
	if n == nil {
		return 0
	}
	return n.size
}

// side is negative if a member belongs to the left of n, positive if to the right.
func (n *node) side(key uint64, name string) int {
	if key != n.key {
		return cmp.Compare(key, n.key)
	}
	return strings.Compare(name, n.member.Name)
}

func (n *node) find(key uint64, name string) *Member {
	for n != nil {
		switch side := n.side(key, name); {
		case side < 0:
			n = n.left
		case side > 0:
			n = n.right
		default:
			return n.member
		}
	}
	return nil
}

// search returns the rank of the first node for which reached is true, as sort.Search does.
func (n *node) search(reached func(*node) bool) (rank int) {
	for n != nil {
		if reached(n) {
			n = n.left
		} else {
			rank, n = rank+n.left.len()+1, n.right
		}
	}
	return rank
}

// at returns the node of a rank, which must exist.
func (n *node) at(rank int) *node {
	for {
		switch left := n.left.len(); {
		case rank < left:
			n = n.left
		case rank > left:
			rank, n = rank-left-1, n.right
		default:
			return n
		}
	}
}

// walk yields the members of the ranks [from, to) and reports whether yield wants more.
func (n *node) walk(from, to int, reverse bool, yield func(*Member) bool) bool {
	if n == nil || to <= 0 || from >= n.size {
		return true
	}
	rank := n.left.len()
	skip := rank < from || rank >= to
	if reverse {
		return n.right.walk(from-rank-1, to-rank-1, true, yield) && (skip || yield(n.member)) && n.left.walk(from, to, true, yield)
	}
	return n.left.walk(from, to, false, yield) && (skip || yield(n.member)) && n.right.walk(from-rank-1, to-rank-1, false, yield)
}

func (n *node) all(yield func(*Member) bool) { n.walk(0, n.len(), false, yield) }

// put adds a member, or replaces the one with its key and name.
func (o owner) put(n *node, key uint64, m *Member) *node {
	if n == nil {
		return &node{member: m, key: key, size: 1, owner: o}
	}
	n = o.own(n)
	// The size of the other child follows from the sum; loading it would be a cache miss.
	switch side := n.side(key, m.Name); {
	case side < 0:
		right := n.size - 1 - n.left.len()
		n.left = o.put(n.left, key, m)
		return o.balance(n, n.left.size, right)
	case side > 0:
		left := n.size - 1 - n.right.len()
		n.right = o.put(n.right, key, m)
		return o.balance(n, left, n.right.size)
	}
	n.member = m
	return n
}

// remove takes out a member, which must exist.
func (o owner) remove(n *node, key uint64, name string) *node {
	side := n.side(key, name)
	if side == 0 && (n.left == nil || n.right == nil) {
		return cmp.Or(n.left, n.right)
	}
	n = o.own(n)
	if side < 0 {
		n.left = o.remove(n.left, key, name)
		return o.balance(n, n.left.len(), n.size-2-n.left.len())
	}
	if side == 0 {
		next := n.right.at(0)
		n.key, n.member = next.key, next.member
		key, name = next.key, next.member.Name
	}
	n.right = o.remove(n.right, key, name)
	return o.balance(n, n.size-2-n.right.len(), n.right.len())
}

// No subtree weighs more than maxSkew times its sibling, where the weight is the size plus one.
// A rotation is double if the inner grandchild weighs at least doubleAt times the outer one.
const (
	maxSkew  = 3
	doubleAt = 2
)

// balance repairs an owned node whose children now have the given sizes.
func (o owner) balance(n *node, left, right int) *node {
	n.size = left + right + 1
	switch {
	case right+1 > maxSkew*(left+1):
		if r := n.right; r.left.len()+1 >= doubleAt*(r.right.len()+1) {
			n.right = o.rotateRight(o.own(r))
		}
		return o.rotateLeft(n)
	case left+1 > maxSkew*(right+1):
		if l := n.left; l.right.len()+1 >= doubleAt*(l.left.len()+1) {
			n.left = o.rotateLeft(o.own(l))
		}
		return o.rotateRight(n)
	}
	return n
}

func (o owner) rotateLeft(n *node) *node {
	top := o.own(n.right)
	n.right, top.left = top.left, n
	top.size, n.size = n.size, n.left.len()+n.right.len()+1
	return top
}

func (o owner) rotateRight(n *node) *node {
	top := o.own(n.left)
	n.left, top.right = top.right, n
	top.size, n.size = n.size, n.left.len()+n.right.len()+1
	return top
}
