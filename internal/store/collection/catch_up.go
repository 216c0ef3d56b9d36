// SPDX-License-Identifier: Apache-2.0

package collection

// A collection that is written all the time has changed by the time that a plan is ready. But merges
// commute where removals leave tombstones, so the few changes since the snapshot can be merged into the
// planned result instead. They are found by comparing the trees, which share all other nodes.

// maxCompared bounds the items that this comparison inspects.
const maxCompared = maxItems * ManyChanges

// catchUp merges what c has beyond the snapshot into the planned result, and reports whether it could.
// now is that of Apply.
func (p *plan) catchUp(c *Collection, now uint64) bool {
	if now == 0 || c.cleared != p.before.cleared {
		return false
	}
	since := &Delta{header: c.header}
	compare := comparison{left: maxCompared}
	since.written = compare.appendNew(nil, c.byName, p.before.byName, nil)
	for _, g := range c.removed {
		since.removed = compare.appendNew(since.removed, g.members, p.before.removed[0].members, p.before.removed[1].members)
	}
	if compare.left < 0 || since.Large() {
		return false
	}
	// The difference lacks a removal if its tombstone has been purged already.
	replayed := p.before.Merge(since, now)
	if replayed.checksum != c.checksum || replayed.Len() != c.Len() {
		return false
	}
	p.after.applyMembers(since, since.written, false, now)
	p.after.applyMembers(since, since.removed, true, now)
	return true
}

// A comparison finds the members of a tree that others lack. Its result is incomplete if left is negative.
type comparison struct{ left int }

// appendNew appends the members below n that are in neither of two older trees.
func (c *comparison) appendNew(found []*Member, n, old, older *node) []*Member {
	if n == nil || c.left < 0 || old.has(n) || older.has(n) {
		return found
	}
	c.left -= len(n.items)
	for i, it := range n.items {
		switch {
		case n.children != nil:
			found = c.appendNew(found, n.children[i].node, old, older)
		case old.find(it.key, it.member.Name) != it.member && older.find(it.key, it.member.Name) != it.member:
			found = append(found, it.member)
		}
	}
	return found
}

// has reports whether a node is a part of the tree.
func (n *node) has(part *node) bool {
	first := part.items[0]
	for n != nil && n != part && n.children != nil {
		i, _ := n.seek(first.key, first.member.Name)
		n = n.children[i].node
	}
	return n == part
}
