// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/collection"
)

// The element of a collection (package collection) has the stamp of its newest change, in
// whatever order changes arrive. A change that arrives late alters the members and not the
// stamp, so digests also cover a checksum of the members (cache.Element.Version).
//
// A collection whose last member is removed becomes a tombstone that keeps the collection as its
// value. Unlike a removal of the key it takes nothing that another node adds at the same time.

// How many bytes of tombstones a collection keeps while a member of the mesh lacks them: some
// 80,000. A node that knows no members needs them only for one that it is about to meet.
const (
	keepRemoved      = 4 << 20
	keepRemovedAlone = 4 << 10
)

// editCollection carries out a write of this node. If done is false the result is a small hash,
// which is the command's value now and is put like any other.
func (r *Region) editCollection(now int64, c *cache.Command, prev *held, found bool, hash uint64) (rep cache.Reply, done bool) {
	edit, was := c.Value.Held.(*collection.Edit), found && prev.live(now)
	onto := prev.collection()
	continues := onto != nil && onto.Kind() == edit.Kind() && (was || prev.State == cache.Tombstone)
	if !continues || edit.Replaces() {
		if flat, ok := edit.Flat(prev.Stamp, r.plain(), r.mode.Replicated()); ok {
			c.Value = flat
			return rep, false
		}
	}
	if !continues {
		if onto = edit.Base(); found && onto.Len() == 0 && (!was || collection.KindOf(&prev.Value) != edit.Kind()) {
			onto = onto.Cut(prev.Written())
		}
	}
	h := held{Element: cache.Element{Key: c.Key, Stamp: r.clock.Next(now), Attr: ownAttr(r.attributes(c.Attr)), Accessed: now}}
	if continues && was && !edit.Replaces() {
		h.Attr = prev.Attr // the command may have read it before a peer's EXPIRE arrived
	}
	var lifeFloor uint64
	if h.Attr = r.collectionAttr(&h.Element, true); h.Attr.LifeFrom == cache.OwnLife && continues && prev.Attr.LifeFrom > cache.OwnLife {
		lifeFloor = prev.Attr.LifeFrom
	}
	if edit.Replaces() && h.Attr.LifeFrom > cache.OwnLife { // the new floor would make an earlier lifetime void
		h.Attr = h.PlainAttr()
		h.Attr = h.Attr.WithLife(&h.Element)
	}
	delta := edit.Commit(onto, h.Stamp, lifeFloor)
	next := r.mergeDelta(onto, delta, h.Stamp.Time)
	if !continues || !prev.shared {
		delta = nil // peers may have nothing to apply it to
	}
	r.storeCollection(now, c, &h, next, delta, prev, found, hash)
	return cache.Reply{Stamp: h.Stamp}, true
}

// collectionAttr returns the attributes of an element with a LifeFrom, since the stamp of a
// collection moves with every write. The region's own lifetime does start again with a write.
func (r *Region) collectionAttr(e *cache.Element, written bool) *cache.Attributes {
	a := e.Attr
	switch {
	case a.LifeFrom == cache.OwnLife:
		return a
	case sameLife(a, r.attr) && (written || a.LifeFrom == 0 || e.Value.Form == cache.FormHash):
		return r.withRegionLife(a)
	case a.LifeFrom == 0:
		return a.WithLife(e)
	}
	return a
}

func (r *Region) withRegionLife(a *cache.Attributes) *cache.Attributes {
	b := *a
	b.Eternal, b.MaxLife, b.MaxIdle, b.LifeFrom, b.Written = r.attr.Eternal, r.attr.MaxLife, r.attr.MaxIdle, cache.OwnLife, cache.Stamp{}
	return r.intern(&b)
}

// mergeDelta merges a delta that arrives at a time of the clock, and purges tombstones.
func (r *Region) mergeDelta(onto *collection.Collection, d *collection.Delta, at uint64) *collection.Collection {
	next := onto.Fork()
	r.applyDelta(next, d, at)
	return next
}

// applyDelta is mergeDelta in place.
func (r *Region) applyDelta(c *collection.Collection, d *collection.Delta, at uint64) {
	if !r.mode.Replicated() {
		c.Apply(d, 0)
		return
	}
	if d.Removes() {
		raise(&r.memberRemoved, at)
	}
	r.purge(c)
	c.Apply(d, at)
}

func (r *Region) purge(c *collection.Collection) {
	if c.RemovedBytes() == 0 {
		return
	}
	limit := keepRemoved
	if c.RemovedBytes() > keepRemovedAlone && r.s.Alone != nil && r.s.Alone() {
		limit = keepRemovedAlone
	}
	c.Purge(r.stable(), limit)
	r.Forget(c.Purged())
}

// storeCollection stores next as the value of h, and notifies auxiliaries and watchers. Peers
// are sent the delta, or without one the whole collection.
func (r *Region) storeCollection(now int64, c *cache.Command, h *held, next *collection.Collection, delta *collection.Delta, prev *held, found bool, hash uint64) {
	was := found && prev.live(now)
	if h.Value, h.State = next.Value(), cache.Live; next.Len() == 0 {
		h.State, h.until = cache.Tombstone, r.clock.Reached(now)
	}
	put := cache.Command{Op: cache.Put, Origin: c.Origin, Key: c.Key, Stamp: c.Stamp, Caller: c.Caller, More: c.More}
	sent := r.tellPut(&put, h, r.replaced(prev, was), delta)
	if r.mode.Replicated() {
		r.relate(&put, h, prev, sent)
		r.redigest(prev, h)
	}
	r.notifyExpired(prev, found, was)
	if h.State == cache.Live {
		r.mem.store(*h, hash, now)
		r.supersede(&put, h)
		r.notifyWritten(&put, h, hash, was)
		return
	}
	if h.known().IsZero() {
		r.mem.drop(h.Key, hash)
	} else {
		r.mem.store(*h, hash, now)
	}
	r.notifyRemoved(&put, cache.Remove, h.Key, h.Stamp, was)
}

// cutCollection applies a removal of many keys to a collection that was written after it.
func (r *Region) cutCollection(now int64, key string, floor cache.Stamp) {
	hash := hashOf(key, r.seed)
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	if prev, _ := r.mem.peek(key, hash); prev.collection() != nil && prev.shared {
		h, next := held{Element: prev.Element}, prev.collection().Cut(floor)
		h.Attr = r.validLife(h.Attr, next)
		r.storeCollection(now, &cache.Command{Origin: cache.FromSync, Key: key, Stamp: h.Stamp}, &h, next, nil, &prev, true, hash)
	}
}

// validLife returns the attributes without a lifetime that the collection has made void.
func (r *Region) validLife(a *cache.Attributes, c *collection.Collection) *cache.Attributes {
	if a.LifeFrom > cache.OwnLife && a.LifeFrom <= c.LifeFloor() {
		return r.withRegionLife(a)
	}
	return a
}

// purgeCollection frees the tombstones of a collection that is no longer written to.
func (r *Region) purgeCollection(now int64, key string) {
	hash := hashOf(key, r.seed)
	r.mem.lock(hash)
	defer r.mem.unlock(hash)
	if h, _ := r.mem.peek(key, hash); h.collection() != nil && h.State == cache.Live {
		next := h.collection().Fork()
		r.purge(next)
		h.Value = next.Value()
		r.mem.store(h, hash, now)
	}
}
