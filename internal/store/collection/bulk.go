// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"slices"
	"strings"

	"lateral/internal/mutant"
)

// A change of many members builds new trees in one pass over the old ones. That costs some 20 ns for
// each member of the collection, where a search for each changed one costs a microsecond.
const (
	minBulk   = 1024 // members of a delta
	bulkShare = 32   // and at least one in so many of the collection
)

func (c *Collection) suitsBulk(changed int) bool {
	return changed >= minBulk && changed >= c.Len()/bulkShare
}

// applyBulk has the effect of applyMember on each of the members.
func (c *Collection) applyBulk(d *Delta, members []*Member, removed bool, now uint64) {
	changes := make([]item, len(members))
	for i, m := range members {
		changes[i] = item{c.kind.key(m.Name), d.arena.lasting(m)}
	}
	changes = slices.DeleteFunc(newestOfEach(changes), func(it item) bool { return c.outdates(it.key, it.member, removed) })
	if len(changes) == 0 {
		return
	}
	c.owner = newOwner() // fingers into the old leaves must not pass for valid
	var displaced []item
	c.byName, displaced = c.owner.rebuild(c.byName, changes, removed)
	for _, old := range displaced {
		c.bytes -= old.member.size()
		c.checksum -= old.member.checksum()
		if c.kind == Stream {
			c.unindexPending(c.owner, old.member)
		}
	}
	if c.kind == SortedSet && len(displaced) > 0 {
		c.byScore, _ = c.owner.rebuild(c.byScore, inScoreOrder(displaced), true)
	}
	if c.HasLifetimes() {
		c.byScore, _ = c.owner.rebuild(c.byScore, inDeadlineOrder(displaced), true)
	}
	if !removed {
		c.indexAll(changes)
	} else if now != 0 && !mutant.Off(mutant.RemovedMemberLeavesTombstone) {
		c.removed[0].addAll(c.owner, changes, now)
	}
}

// indexAll is index for many members. It reorders them.
func (c *Collection) indexAll(added []item) {
	for _, it := range added {
		c.newest = max(c.newest, it.member.changed())
		c.bytes += it.member.size()
		c.checksum += it.member.checksum()
		if c.kind == Stream {
			c.indexPending(c.owner, it.member)
		}
	}
	if c.kind == SortedSet {
		c.byScore, _ = c.owner.rebuild(c.byScore, inScoreOrder(added), false)
	}
	if c.kind == Hash {
		c.byScore, _ = c.owner.rebuild(c.byScore, inDeadlineOrder(added), false)
	}
}

// addAll is add for many tombstones, in the order of a tree.
func (g *generation) addAll(o owner, tombstones []item, now uint64) {
	var displaced []item
	g.members, displaced = o.rebuild(g.members, tombstones, false)
	for _, it := range tombstones {
		g.bytes += it.member.size()
		g.newest = max(g.newest, it.member.stamp().Time)
	}
	for _, it := range displaced {
		g.bytes -= it.member.size()
	}
	g.until = max(g.until, now, g.newest)
}

func compareItems(a, b item) int {
	if a.key != b.key || a.member == b.member {
		return cmp.Compare(a.key, b.key)
	}
	return strings.Compare(a.member.Name, b.member.Name)
}

// newestOfEach sorts items in place, and keeps the newest version of each name.
func newestOfEach(items []item) []item {
	slices.SortFunc(items, compareItems)
	kept := items[:0]
	for _, it := range items {
		last := len(kept) - 1
		if last < 0 || compareItems(kept[last], it) != 0 {
			kept = append(kept, it)
		} else if it.member.supersedes(kept[last].member, false) {
			kept[last] = it
		}
	}
	return kept
}

// inScoreOrder turns items of byName into those of byScore, in place.
func inScoreOrder(items []item) []item {
	for i := range items {
		items[i].key = prefix(items[i].member.Value)
	}
	slices.SortFunc(items, compareItems)
	return items
}

// inDeadlineOrder is inScoreOrder for a hash, and leaves out the members that are not timed.
func inDeadlineOrder(items []item) []item {
	items = slices.DeleteFunc(items, func(it item) bool { return !it.member.timed() })
	for i := range items {
		items[i].key = items[i].member.deadlineKey()
	}
	slices.SortFunc(items, compareItems)
	return items
}

// rebuild returns a tree with sorted changes put into it, or removed from it, and the items that these
// have displaced. It shares no node with the old tree.
func (o owner) rebuild(root *node, changes []item, remove bool) (_ *node, displaced []item) {
	if root == nil && !remove {
		return o.build(changes), nil
	}
	size := root.len()
	if remove {
		displaced = make([]item, 0, min(len(changes), size))
	} else {
		size += len(changes)
	}
	all := make([]item, 0, size)
	root.eachLeaf(func(leaf []item) {
		for _, old := range leaf {
			order := 1
			for len(changes) > 0 {
				order = compareItems(changes[0], old)
				if order > 0 {
					break
				}
				if !remove {
					all = append(all, changes[0])
				}
				changes = changes[1:]
				if order == 0 {
					break
				}
			}
			if order == 0 {
				displaced = append(displaced, old)
			} else {
				all = append(all, old)
			}
		}
	})
	if !remove {
		all = append(all, changes...)
	}
	return o.build(all), displaced
}

func (n *node) eachLeaf(f func([]item)) {
	if n == nil {
		return
	}
	if n.children == nil {
		f(n.items)
	}
	for _, c := range n.children {
		c.node.eachLeaf(f)
	}
}

// builtItems is how full build makes a node at most. It leaves room for insertions.
const builtItems = maxItems * 3 / 4

// build returns the tree of sorted items, which it copies.
func (o owner) build(items []item) *node {
	var below []child // the nodes that begin with these items; nil for the leaves
	for len(items) > 0 {
		nodes := (len(items) + builtItems - 1) / builtItems
		firsts, level := make([]item, nodes), make([]child, nodes)
		for i := range nodes {
			size := len(items) / (nodes - i) // so all have at least half of builtItems
			n := &node{items: append(make([]item, 0, maxItems), items[:size]...), size: size, owner: o}
			items = items[size:]
			if below != nil {
				n.children = append(make([]child, 0, maxItems), below[:size]...)
				n.size = sizeOf(n.children)
				below = below[size:]
			}
			firsts[i], level[i] = n.items[0], child{n, n.size}
		}
		if nodes == 1 {
			return level[0].node
		}
		items, below = firsts, level
	}
	return nil
}
