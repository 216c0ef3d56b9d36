// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/internal/base/cache"

// Merge returns the result of merging d, which must be of the same kind, into c. c is not modified.
// now is the node's current time, as a cache.Stamp.Time. New tombstones are kept until all nodes
// have every change up to that time (see Purge). If now is 0, no tombstones are kept, which suits
// regions without replicas.
func (c *Collection) Merge(d *Delta, now uint64) *Collection {
	next := c.Fork()
	next.Apply(d, now)
	return next
}

// Fork returns a modifiable copy of c in constant time. The original must not be modified
// afterwards.
func (c *Collection) Fork() *Collection {
	next := *c
	next.owner = newOwner()
	return &next
}

// Apply merges d into c in place. c must be a result of Fork that no reader has seen. now is the
// current stamp time, or 0 to keep no tombstones.
func (c *Collection) Apply(d *Delta, now uint64) {
	if c.plain && d.isExpiry {
		for _, m := range d.removed {
			c.remove(m.Name)
		}
		return
	}
	hasMembers := c.applyHeader(d)
	if !hasMembers {
		return
	}
	if p := d.plan; p != nil && (p.fits(c) || p.catchUp(c, now)) {
		d.plan = nil // the plan's tree nodes can be given to only one collection
		c.adoptPlan(p, now)
		return
	}
	c.applyMembers(d, now)
}

// applyHeader merges d's header into c, first giving c's members versions if they have none. It
// reports whether d's members should be merged too. They should not if d belongs to a hash that has
// since been removed.
func (c *Collection) applyHeader(d *Delta) (hasMembers bool) {
	if c.plain {
		*c = *c.Versioned()
	}
	o := c.owner
	if c.cleared.Before(d.cleared) {
		*c = *c.Cut(d.cleared)
		c.owner = o
	}
	c.lifeCutoff = max(c.lifeCutoff, d.lifeCutoff)
	if d.fullyRemovedBy(c.cleared) {
		return false
	}
	if c.Len() == 0 || (len(d.written) > 0 && d.born.Before(c.born)) {
		c.born = d.born
	}
	return true
}

func (c *Collection) applyMembers(d *Delta, now uint64) {
	rest := Delta{written: d.written[c.mergeInBulk(d.written):], removed: d.removed}
	for m, removed := range rest.members {
		switch {
		case c.hasSameOrNewer(&m, removed):
		case !removed:
			c.put(m)
		default:
			c.remove(m.Name)
			if now != 0 {
				c.removed[0].add(c.owner, c.kind, &m, now)
			}
		}
	}
}

// mergeInBulk stores the leading members of written in bulk, as when a collection is loaded or
// replaced, and returns their number. It handles only new members that no removal can override.
func (c *Collection) mergeInBulk(written []Member) (count int) {
	if !c.bulkPays(len(written)) || c.RemovedBytes() > 0 {
		return 0
	}
	return c.putInBulk(&memberSource{read: func(i int) (m Member, next int, ok bool) {
		if i == len(written) || !c.cleared.Before(written[i].stamp) {
			return m, i, false
		}
		return written[i], i + 1, true
	}})
}

// fullyRemovedBy reports whether removing the key at the given stamp removes all members, even
// those with later stamps. This holds for a hash that was created at or before the removal.
func (h *header) fullyRemovedBy(removal cache.Stamp) bool {
	return h.kind == Hash && !removal.Before(h.born)
}

// hasSameOrNewer reports whether c already has m's version of the member, or a newer write or
// removal that overrides it. removed says whether m is a tombstone.
func (c *Collection) hasSameOrNewer(m *Member, removed bool) bool {
	if m.stamp.Time <= c.newest { // most writes are newer than all members, and need no lookup
		if old, found := c.find(m.Name); found {
			return !m.supersedes(&old, removed)
		}
	}
	for _, g := range c.removed {
		if g.newest < m.stamp.Time {
			continue // the usual case: all tombstones in this generation are older than m
		}
		if gone, found := g.members.find(m); found {
			return !m.supersedes(&gone, false) || !c.cleared.Before(m.stamp)
		}
	}
	return !c.cleared.Before(m.stamp)
}

func (g *tombstoneGeneration) add(o owner, kind Kind, m *Member, now uint64) {
	tombstone := Member{Name: m.Name, stamp: m.stamp, expiry: m.expiry}
	if len(m.Name) > maxShortName {
		tombstone = tombstone.stableCopy()
	}
	g.members.order = orders[kind].removed
	var at treeCursor
	at.seek(&g.members, o, m)
	if at.found {
		g.bytes -= kind.size(new(at.member(&g.members, m.Name)))
	}
	at.put(&g.members, &tombstone)
	g.bytes += kind.size(&tombstone)
	g.newest, g.until = max(g.newest, m.stamp.Time), max(g.until, now, m.stamp.Time)
}

// Cut returns what remains of c after the whole key is removed at the given stamp.
func (c *Collection) Cut(removal cache.Stamp) *Collection {
	if !c.cleared.Before(removal) || (c.plain && removal.Before(c.born)) {
		return c
	}
	next := new(empty[c.kind])
	next.header, next.purged = c.header, c.purged
	switch {
	case removal.Before(c.born):
		// The removal predates the collection, so all members stay.
		*next = *c
	case c.fullyRemovedBy(removal):
	case !removal.Before(cache.Stamp{Time: c.newest, Node: 1<<64 - 1}): // the removal is newer than every member
		next.removed = c.removed
	default:
		next.removed = c.removed
		next.owner = newOwner()
		for m := range c.members.all {
			if removal.Before(m.stamp) {
				next.put(m)
			}
		}
	}
	next.cleared = removal
	return next
}

// Purge drops tombstones in place, in constant time. stable is the stamp time up to which all nodes
// have every change, so tombstones that arrived by then are not needed. To bound memory, later
// tombstones may be dropped too: Purge retains at least the newest keepBytes of them, and at most
// about twice as much.
func (c *Collection) Purge(stable uint64, keepBytes int) {
	young, old := c.removed[0], c.removed[1]
	if old.until > stable && young.bytes <= keepBytes {
		return
	}
	c.removed, c.purged = [2]tombstoneGeneration{1: young}, max(c.purged, old.until)
	if young.until <= stable {
		c.removed[1], c.purged = tombstoneGeneration{}, max(c.purged, young.until)
	}
}

// Purged returns the time up to which this replica may have dropped tombstones. Merging an older
// version of the collection, for example from the disk of a node that was stopped, could bring
// removed members back.
func (c *Collection) Purged() uint64 { return c.purged }

// RemovedBytes returns the total size of the tombstones.
func (c *Collection) RemovedBytes() int { return c.removed[0].bytes + c.removed[1].bytes }
