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
	next.owner = newOwner()
	next.finger = Finger{}
	next.forked = c.newest
	return &next
}

// Apply is Merge in place, for a result of Fork that no reader has seen.
func (c *Collection) Apply(d *Delta, now uint64) {
	hasMembers := c.applyHeader(d)
	if !hasMembers {
		return
	}
	if p := d.plan; p != nil && (p.fits(c) || p.catchUp(c, now)) {
		d.plan = nil // its nodes can have only one owner
		c.adopt(p, now)
		return
	}
	c.applyMembers(d, d.written, false, now)
	c.applyMembers(d, d.removed, true, now)
}

// applyHeader is the first half of Apply. It reports whether the members of the delta count.
func (c *Collection) applyHeader(d *Delta) (hasMembers bool) {
	o := c.owner
	if c.cleared.Before(d.cleared) {
		*c = *c.Cut(d.cleared)
		c.owner, c.forked = o, c.newest
	}
	c.lifeCutoff = max(c.lifeCutoff, d.lifeCutoff)
	if d.endedBy(c.cleared) {
		return false
	}
	if c.Len() == 0 || (len(d.written) > 0 && d.born.Before(c.born)) {
		c.born = d.born
	}
	return true
}

func (c *Collection) applyMembers(d *Delta, members []*Member, removed bool, now uint64) {
	if c.suitsBulk(len(members)) {
		c.applyBulk(d, members, removed, now)
		return
	}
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
	o, key := c.owner, c.kind.key(m.Name)
	if c.outdates(key, m, removed) {
		return
	}
	if removed {
		c.unindex(o, o.remove(&c.byName, key, m.Name))
		if now != 0 && !mutant.Off(mutant.RemovedMemberLeavesTombstone) {
			c.removed[0].add(o, key, d.arena.lasting(m), now)
		}
		return
	}
	if d.arena != nil { // any other member is allocated already
		if old := c.overwritable(m); old != nil {
			c.overwrite(old, m)
			return
		}
	}
	c.put(o, key, d.arena.lasting(m))
}

// Continues reports whether a delta changes nothing but members, and cannot remove all of them.
func (c *Collection) Continues(d *Delta) bool {
	h := d.header
	if h.cleared.Before(c.cleared) && c.cleared.Before(c.born) { // replicas also record a removal of all keys
		h.cleared = c.cleared
	}
	return c.header == h && len(d.removed) < c.Len()
}

// endedBy reports whether a removal of the key takes all members, whatever their stamps.
func (h *header) endedBy(removal cache.Stamp) bool { return h.kind == Hash && !removal.Before(h.born) }

// outdates reports whether the collection has this version of a member or tombstone, or a newer one.
func (c *Collection) outdates(key uint64, m *Member, removed bool) bool {
	if m.stamp().Time <= c.newest { // most writes are newer than all members, and need no lookup
		if old := c.byName.find(key, m.Name); old != nil {
			if mutant.Off(mutant.LaterMemberChangeWins) {
				return false
			}
			return !m.supersedes(old, removed)
		}
	}
	for _, g := range c.removed {
		if g.newest < m.stamp().Time {
			continue // all of its tombstones are older: the usual case
		}
		if gone := g.members.find(key, m.Name); gone != nil {
			return !m.supersedes(gone, false) || !c.cleared.Before(m.stamp())
		}
	}
	return !c.cleared.Before(m.stamp())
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

// overwritable returns the predecessor of a member if its memory can be reused, else nil.
func (c *Collection) overwritable(m *Member) *Member {
	at := c.pointed(m.Name)
	if at == nil {
		return nil // the member is new, or the edit has searched for another since
	}
	old := at.member
	if old.changed() <= c.forked {
		return nil // it may be in a collection that a reader has
	}
	if len(old.Value) != len(m.Value) || old.timed() != m.timed() {
		return nil // the size of its allocation is not known
	}
	if len(m.Value) > MaxMutable {
		return nil // the callback of View may have kept it
	}
	return old
}

// overwrite copies a member over the result of overwritable.
func (c *Collection) overwrite(old, m *Member) {
	c.unindex(c.owner, old)
	copy(unsafe.Slice(unsafe.StringData(old.Value), len(old.Value)), m.Value)
	old.time, old.writer = m.time, m.writer
	if m.timed() {
		*old.lifetime() = *m.lifetime()
	}
	c.index(c.owner, old)
}

// index adds a member to everything but byName.
func (c *Collection) index(o owner, m *Member) {
	c.newest = max(c.newest, m.changed())
	if m.timed() {
		o.put(&c.byScore, m.deadlineKey(), m)
	}
	if c.kind == SortedSet {
		o.put(&c.byScore, prefix(m.Value), m)
	} else if c.kind == Stream {
		c.indexPending(o, m)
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
	} else if c.kind == Stream {
		c.unindexPending(o, old)
	}
	if old.timed() {
		o.remove(&c.byScore, old.deadlineKey(), old.Name)
	}
	c.bytes -= old.size()
	c.checksum -= old.checksum()
}

func (g *generation) add(o owner, key uint64, m *Member, now uint64) {
	g.bytes += m.size()
	if old := o.put(&g.members, key, m); old != nil {
		g.bytes -= old.size()
	}
	g.newest, g.until = max(g.newest, m.stamp().Time), max(g.until, now, m.stamp().Time)
}

// Cut returns what is left after a removal of the whole key with the given stamp.
func (c *Collection) Cut(removal cache.Stamp) *Collection {
	if !c.cleared.Before(removal) {
		return c
	}
	next := &Collection{header: c.header, purged: c.purged}
	switch {
	case removal.Before(c.born):
		*next = *c
	case c.endedBy(removal):
	case !removal.Before(cache.Stamp{Time: c.newest, Node: 1<<64 - 1}): // it takes every member
		next.removed = c.removed
	default:
		next.removed = c.removed
		o := newOwner()
		for m := range c.byName.all {
			if removal.Before(m.stamp()) {
				next.put(o, c.kind.key(m.Name), m)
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
