// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"
	"unsafe"

	"lateral/cache"
	"lateral/internal/mutant"
)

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
	next.owner, next.finger, next.forked = newOwner(), Finger{}, c.newest
	return &next
}

// Apply is Merge in place, for a result of Fork that no reader has seen.
func (c *Collection) Apply(d *Delta, now uint64) {
	o := c.owner
	if c.floor.Before(d.floor) {
		*c = *c.Cut(d.floor)
		c.owner, c.forked = o, c.newest
	}
	c.lifeFloor = max(c.lifeFloor, d.lifeFloor)
	if d.endedBy(c.floor) {
		return
	}
	if c.Len() == 0 || len(d.written) > 0 && d.born.Before(c.born) {
		c.born = d.born
	}
	c.applyMembers(d, d.written, false, now)
	c.applyMembers(d, d.removed, true, now)
}

func (c *Collection) applyMembers(d *Delta, members []*Member, removed bool, now uint64) {
	if len(members) < 4 || !c.Cold() {
		for _, m := range members {
			c.applyMember(d, m, removed, now)
		}
		return
	}
	var names [WarmAtOnce]string
	var fingers [WarmAtOnce]Finger
	for some := range slices.Chunk(members, WarmAtOnce) {
		for i, m := range some {
			names[i] = m.Name
		}
		c.Warm(names[:len(some)], &fingers)
		for i, m := range some {
			c.finger = fingers[i]
			c.applyMember(d, m, removed, now)
		}
	}
}

func (c *Collection) applyMember(d *Delta, m *Member, removed bool, now uint64) {
	switch o, key := c.owner, c.kind.key(m.Name); {
	case c.outdates(key, m):
	case removed:
		c.unindex(o, o.remove(&c.byName, key, m.Name))
		if now != 0 && !mutant.Off(mutant.RemovedMemberLeavesTombstone) {
			c.removed[0].add(o, key, d.arena.lasting(m), now)
		}
	case d.arena == nil || !c.overwrite(m):
		c.put(o, key, d.arena.lasting(m))
	}
}

// Continues reports whether a delta changes nothing but members, and cannot remove all of them.
func (c *Collection) Continues(d *Delta) bool {
	h := d.header
	if h.floor.Before(c.floor) && c.floor.Before(c.born) { // replicas also record a removal of all keys
		h.floor = c.floor
	}
	return c.header == h && len(d.removed) < c.Len()
}

// endedBy reports whether a removal of the key takes all members, whatever their stamps.
func (h *header) endedBy(floor cache.Stamp) bool { return h.kind == Hash && !floor.Before(h.born) }

// outdates reports whether the collection has this version of a member, or a newer one.
func (c *Collection) outdates(key uint64, m *Member) bool {
	if m.stamp.Time <= c.newest { // most writes are newer than all members, and need no lookup
		if old := c.byName.find(key, m.Name); old != nil {
			if mutant.Off(mutant.LaterMemberChangeWins) {
				return false
			}
			return !old.stamp.Before(m.stamp)
		}
	}
	for _, g := range c.removed {
		if g.newest < m.stamp.Time {
			continue // all of its tombstones are older: the usual case
		}
		if gone := g.members.find(key, m.Name); gone != nil {
			return !gone.stamp.Before(m.stamp) || !c.floor.Before(m.stamp)
		}
	}
	return !c.floor.Before(m.stamp)
}

func (c *Collection) put(o owner, key uint64, m *Member) {
	if at := c.pointed(m.Name); at != nil && c.finger.i > 0 { // the first of a leaf is also in its parent
		c.unindex(o, at.member)
		at.member = m
	} else {
		c.unindex(o, o.put(&c.byName, key, m))
	}
	c.index(o, m)
}

// MaxMutable is the length of the longest value that may be overwritten in place.
const MaxMutable = 4 << 10

// overwrite copies a member over its predecessor at the finger, if no reader has seen that.
func (c *Collection) overwrite(m *Member) bool {
	at := c.pointed(m.Name)
	if at == nil || at.member.stamp.Time <= c.forked || len(at.member.Value) != len(m.Value) || len(m.Value) > MaxMutable {
		return false
	}
	old := at.member
	c.unindex(c.owner, old)
	copy(unsafe.Slice(unsafe.StringData(old.Value), len(old.Value)), m.Value)
	old.stamp = m.stamp
	c.index(c.owner, old)
	return true
}

// index adds a member to everything but byName.
func (c *Collection) index(o owner, m *Member) {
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
	g.newest, g.until = max(g.newest, m.stamp.Time), max(g.until, now, m.stamp.Time)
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
