// SPDX-License-Identifier: Apache-2.0

package collection

// The leaves of a collection can be moved in the heap. A position counts through the members, and then through
// their index. One that is outdated only makes a pass miss or repeat some leaves.

// Leaf returns the memory of the leaf at a position, and the position of the next; nil at the end.
func (c *Collection) Leaf(position int) (memory []byte, next int) {
	t, rank := c.treeAt(position)
	if rank >= t.len() {
		return nil, 0
	}
	leaf, index := t.root.leafAt(rank)
	return leaf.data[:cap(leaf.data)], position - index + leaf.size
}

// MoveLeaf replaces the memory of a Leaf by a copy. It changes c, but neither its members nor its weight.
func (c *Collection) MoveLeaf(position int, to []byte) {
	t, rank := c.treeAt(position)
	link := &t.root
	for (*link).children != nil {
		*link = t.own(c.owner, *link)
		i, inner := (*link).childAt(rank)
		link, rank = &(*link).children[i].node, inner
	}
	if (*link).owner != c.owner { // the copy keeps its owner, because it shares the long texts
		*link = new(**link)
	}
	leaf := *link
	leaf.data = to[:len(leaf.data):cap(leaf.data)]
}

func (c *Collection) treeAt(position int) (t *tree, rank int) {
	if position < c.members.len() {
		return &c.members, position
	}
	return &c.index, position - c.members.len()
}
