// SPDX-License-Identifier: Apache-2.0

package collection

import "lateral/cache"

// Merge returns the collection with a delta of its kind applied. now is the time of the
// node's clock (cache.Stamp.Time); tombstones are kept until that is stable. With 0 none are
// kept, for regions without replicas.
func (c *Collection) Merge(d *Delta, now uint64) *Collection {
	next := c.Fork()
	next.Apply(d, now)
	return next
}

// Fork returns a copy for Apply, in constant time. The original must not be changed afterwards.
func (c *Collection) Fork() *Collection {
	next := *c
	next.owner = newOwner()
	return &next
}

// Apply is Merge in place, for a result of Fork that no reader has seen.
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
		d.plan = nil // its nodes can have only one owner
		c.adoptPlan(p, now)
		return
	}
	c.applyMembers(d, now)
}

// applyHeader is the first half of Apply. It reports whether the members of the delta count.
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
	for m, removed := range d.members {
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

// fullyRemovedBy reports whether a removal of the key takes all members, whatever their stamps.
func (h *header) fullyRemovedBy(removal cache.Stamp) bool {
	return h.kind == Hash && !removal.Before(h.born)
}

// hasSameOrNewer reports whether the collection has this version of a member or tombstone, or a newer one.
func (c *Collection) hasSameOrNewer(m *Member, removed bool) bool {
	if m.stamp.Time <= c.newest { // most writes are newer than all members, and need no lookup
		if old, found := c.find(m.Name); found {
			return !m.supersedes(&old, removed)
		}
	}
	for _, g := range c.removed {
		if g.newest < m.stamp.Time {
			continue // all of its tombstones are older: the usual case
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

// Cut returns what is left after a removal of the whole key with the given stamp.
func (c *Collection) Cut(removal cache.Stamp) *Collection {
	if !c.cleared.Before(removal) || (c.plain && removal.Before(c.born)) {
		return c
	}
	next := new(empty[c.kind])
	next.header, next.purged = c.header, c.purged
	switch {
	case removal.Before(c.born):
		*next = *c
	case c.fullyRemovedBy(removal):
	case !removal.Before(cache.Stamp{Time: c.newest, Node: 1<<64 - 1}): // it takes every member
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

// Purge drops the tombstones that all nodes have, in place like Apply: those that arrived up to
// the stable time. Of the others it keeps at least the newest keep bytes, and about twice that at
// most. It takes constant time.
func (c *Collection) Purge(stable uint64, keep int) {
	young, old := c.removed[0], c.removed[1]
	if old.until > stable && young.bytes <= keep {
		return
	}
	c.removed, c.purged = [2]tombstoneGeneration{1: young}, max(c.purged, old.until)
	if young.until <= stable {
		c.removed[1], c.purged = tombstoneGeneration{}, max(c.purged, young.until)
	}
}

// Purged returns the time up to which this replica may have dropped tombstones. An older copy,
// such as one on the disk of a node that was stopped, would bring members back.
func (c *Collection) Purged() uint64 { return c.purged }

// RemovedBytes is the size of the tombstones.
func (c *Collection) RemovedBytes() int { return c.removed[0].bytes + c.removed[1].bytes }
