// SPDX-License-Identifier: Apache-2.0

package collection

// A collection that is written constantly will have changed by the time a mergePlan is ready.
// Merges commute as long as removals leave tombstones, so the few changes made since the plan's
// snapshot can be merged into the planned result instead. These changes are found by comparing the
// two trees, which share all unchanged nodes.

// maxCompared limits how many members a treeDiff inspects before catchUp gives up.
const maxCompared = maxLeafMembers * ManyChanges

// catchUp merges the changes that c has received since the plan's snapshot into the planned result,
// and reports whether it succeeded. now is the current stamp time, or 0 if no tombstones are kept.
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
	// The difference misses any removal whose tombstone has already been purged. Verify it by
	// replaying it onto the snapshot.
	replayed := p.before.Merge(since, now)
	if replayed.checksum != c.checksum || replayed.Len() != c.Len() {
		return false
	}
	p.after.applyMembers(since, now)
	return true
}

// A treeDiff finds the members of a tree that older trees do not have. remaining is the number of
// members it may still inspect; if that becomes negative, the result is incomplete.
type treeDiff struct{ remaining int }

// appendNew appends to found each member of t whose version is in neither of the trees old and
// older.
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

// sharesSubtree reports whether the root of part is also a node of t.
func (t tree) sharesSubtree(part tree) bool {
	n, first := t.root, part.at(0)
	for n != nil && n != part.root && n.children != nil {
		n = n.children[n.childFor(t.order.key(&first), first.Name)].node
	}
	return n == part.root
}
