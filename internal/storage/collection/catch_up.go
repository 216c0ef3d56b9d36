// SPDX-License-Identifier: Apache-2.0

package collection

// A collection that is written all the time has changed by the time that a plan is ready. But merges
// commute where removals leave tombstones, so the few changes since the snapshot can be merged into the
// planned result instead. They are found by comparing the trees, which share all other nodes.

// maxCompared bounds the items that this comparison inspects.
const maxCompared = maxLeafMembers * ManyChanges

// catchUp merges what c has beyond the snapshot into the planned result, and reports whether it could.
// now is that of Apply.
func (p *mergePlan) catchUp(c *Collection, now uint64) bool {
	if now == 0 || c.cleared != p.before.cleared {
		return false
	}
	since := &Delta{header: c.header}
	compare := treeDiff{remaining: maxCompared}
	since.written = compare.appendNew(nil, c.members, p.before.members, tree{})
	for _, g := range c.removed {
		since.removed = compare.appendNew(since.removed, g.members, p.before.removed[0].members, p.before.removed[1].members)
	}
	if compare.remaining < 0 || since.Large() {
		return false
	}
	// The difference lacks a removal if its tombstone has been purged already.
	replayed := p.before.Merge(since, now)
	if replayed.checksum != c.checksum || replayed.Len() != c.Len() {
		return false
	}
	p.after.applyMembers(since, now)
	return true
}

// A treeDiff finds the members of a tree that others lack. Its result is incomplete if left is negative.
type treeDiff struct{ remaining int }

// appendNew appends the members of a tree that are in neither of two older ones.
func (c *treeDiff) appendNew(found []Member, t, old, older tree) []Member {
	if t.root == nil || c.remaining < 0 || old.sharesSubtree(t) || older.sharesSubtree(t) {
		return found
	}
	for _, below := range t.root.children {
		found = c.appendNew(found, t.subtree(below.node), old, older)
	}
	if t.root.children != nil {
		return found
	}
	c.remaining -= t.len()
	for m := range t.all {
		if !old.hasVersion(&m) && !older.hasVersion(&m) {
			found = append(found, m)
		}
	}
	return found
}

func (t tree) hasVersion(m *Member) bool {
	own, found := t.find(m)
	return found && own.stamp == m.stamp && own.expiry == m.expiry
}

// sharesSubtree reports whether the tree shares the root of another.
func (t tree) sharesSubtree(part tree) bool {
	n, first := t.root, part.at(0)
	for n != nil && n != part.root && n.children != nil {
		n = n.children[n.childFor(t.order.key(&first), first.Name)].node
	}
	return n == part.root
}
