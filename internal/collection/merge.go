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
	o := c.owner
	if c.floor.Before(d.floor) {
		*c = *c.Cut(d.floor)
		c.owner = o
	}
	c.lifeFloor = max(c.lifeFloor, d.lifeFloor)
	if d.endedBy(c.floor) {
		return
	}
	if c.Len() == 0 || len(d.written) > 0 && d.born.Before(c.born) {
		c.born = d.born
	}
	for m, removed := range d.members {
		key := c.kind.key(m.Name)
		switch {
		case c.outdates(key, m):
		case removed:
			c.unindex(o, o.remove(&c.byName, key, m.Name))
			if now != 0 {
				c.removed[0].add(o, key, m, now)
			}
		default:
			c.put(o, key, m)
		}
	}
}

// Continues reports whether a delta changes nothing but members, and cannot remove all of them.
func (c *Collection) Continues(d *Delta) bool {
	return c.header == d.header && len(d.removed) < c.Len()
}

// endedBy reports whether a removal of the key takes all members, whatever their stamps.
func (h *header) endedBy(floor cache.Stamp) bool { return h.kind == Hash && !floor.Before(h.born) }

// outdates reports whether the collection has this version of a member, or a newer one.
func (c *Collection) outdates(key uint64, m *Member) bool {
	if m.stamp.Time <= c.newest { // most writes are newer than all members, and need no lookup
		if old := c.byName.find(key, m.Name); old != nil {
			return !old.stamp.Before(m.stamp)
		}
	}
	for _, g := range c.removed {
		if g.until < m.stamp.Time {
			continue // all of its tombstones are older: the usual case
		}
		if gone := g.members.find(key, m.Name); gone != nil {
			return !gone.stamp.Before(m.stamp) || !c.floor.Before(m.stamp)
		}
	}
	return !c.floor.Before(m.stamp)
}

func (c *Collection) put(o owner, key uint64, m *Member) {
	c.unindex(o, o.put(&c.byName, key, m))
	c.newest = max(c.newest, m.stamp.Time)
	if c.kind == SortedSet {
		o.put(&c.byScore, prefix(m.Value), m)
	}
	c.bytes += m.size()
	c.checksum += m.checksum()
}

// unindex takes a member, or nil, out of everything but byName.
func (c *Collection) unindex(o owner, old *Member) {
	if old == nil {
		return
	}
	if c.kind == SortedSet {
		o.remove(&c.byScore, prefix(old.Value), old.Name)
	}
	c.bytes -= old.size()
	c.checksum -= old.checksum()
}

func (g *generation) add(o owner, key uint64, m *Member, now uint64) {
	if o.put(&g.members, key, m) == nil {
		g.bytes += m.size()
	}
	g.until = max(g.until, now, m.stamp.Time)
}

// Cut returns what is left after a removal of the whole key with the given stamp.
func (c *Collection) Cut(floor cache.Stamp) *Collection {
	if !c.floor.Before(floor) {
		return c
	}
	next := &Collection{header: c.header, purged: c.purged}
	switch {
	case floor.Before(c.born):
		*next = *c
	case !c.endedBy(floor):
		next.removed = c.removed
		o := newOwner()
		for m := range c.byName.all {
			if floor.Before(m.stamp) {
				next.put(o, c.kind.key(m.Name), m)
			}
		}
	}
	next.floor = floor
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
	c.removed, c.purged = [2]generation{1: young}, max(c.purged, old.until)
	if young.until <= stable {
		c.removed[1], c.purged = generation{}, max(c.purged, young.until)
	}
}

// Purged returns the time up to which this replica may have dropped tombstones. An older copy,
// such as one on the disk of a node that was stopped, would bring members back.
func (c *Collection) Purged() uint64 { return c.purged }

// RemovedBytes is the size of the tombstones.
func (c *Collection) RemovedBytes() int { return c.removed[0].bytes + c.removed[1].bytes }
