// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/collection"
	"lateral/internal/mutant"
)

// mergeCollection takes in a put or a removal with a foreign stamp, where that or what is held
// is a collection. If done is false the larger stamp decides, as for any element; the command or
// prev may have been changed for that.
func (r *Region) mergeCollection(now int64, c *cache.Command, prev *held, found bool, hash uint64) (rep cache.Reply, done bool) {
	if !r.mode.Replicated() || !fromPeer(c.Origin) {
		return r.loadCollection(now, c, prev, found, hash)
	}
	came := cache.Element{Key: c.Key, Value: c.Value, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: min(now, max(c.Accessed, c.Stamp.UnixMilli()))}
	if c.Op == cache.Remove {
		came.State = cache.Tombstone
	}
	if !isCollection(&c.Value) && !r.meetsCollection(now, &came, prev, hash) {
		return rep, false
	}
	var here cache.Element
	if !prev.known().IsZero() {
		here = prev.common()
	}
	floor := r.floors.over(c.Key, tagsOf(c))
	if rep, ok := r.admitCollection(now, c, &here, floor, hash); !ok {
		return rep, true
	}
	if here.State == cache.Forgotten {
		here = cache.Element{}
	}
	if here.Attr == nil && !c.Replaced.IsZero() {
		r.resyncDue.Store(true) // a change of a collection that is not here: a sync brings the rest
	}
	h, next := r.joinCollections(now, &here, &came)
	next = next.Cut(floor)
	if c.Origin == cache.FromSync && here.Attr != nil && isCollection(&here.Value) != isCollection(&came.Value) && !r.plain() {
		r.resyncDue.Store(true) // the sync may have gone one way only, and the result is news to the peer
	}
	if text, ok := survivor(&here, &came, next); ok {
		c.Op, c.Value, c.Attr, c.Stamp = cache.Put, text.Value, text.Attr, text.Stamp
		return rep, false
	}
	h.Value, h.Attr = next.Value(), r.validLife(h.Attr, next)
	switch {
	case here.Attr == nil && next.Len() == 0 && r.late(c):
		r.tellDisksLate(cache.Remove, c.Key, c.Stamp)
	case prev.collection() != nil && prev.shared && prev.State == cache.Live && h.Version() == prev.Version():
		prev.Value = h.Value // at most tombstones are news
		r.mem.store(*prev, hash, now)
	default:
		r.storeCollection(now, c, &h, next, nil, prev, found, hash)
	}
	return cache.Reply{Stamp: h.Stamp}, true
}

// loadCollection is mergeCollection where whole values replace each other: for a copy from a disk
// or a remote tier, and in a region that is not replicated.
func (r *Region) loadCollection(now int64, c *cache.Command, prev *held, found bool, hash uint64) (rep cache.Reply, done bool) {
	d, ok := c.Value.Held.(*collection.Delta)
	if !ok {
		return rep, false
	}
	if r.admit(now, c, prev) != keep {
		return cache.Reply{Stamp: prev.Stamp}, true
	}
	next := collection.Empty(d.Kind())
	if c.Replaced.IsZero() { // else it is a part, from a peer that replicates the region: it invalidates
		next = r.mergeDelta(next, d, c.Stamp.Time).Cut(r.floors.over(c.Key, tagsOf(c)))
	}
	h := held{Element: cache.Element{Key: c.Key, Attr: r.attributes(c.Attr), Stamp: c.Stamp, Accessed: now}}
	if r.mode.Replicated() {
		h.Accessed = min(now, max(c.Accessed, c.Stamp.UnixMilli()))
	}
	h.Attr = r.collectionAttr(&h.Element, false)
	r.storeCollection(now, c, &h, next, nil, prev, found, hash)
	return cache.Reply{Stamp: c.Stamp}, true
}

// meetsCollection reports whether what is no collection has to be merged with the one that is
// held, rather than replace it. While a member knows only flat hashes, it makes prev flat.
func (r *Region) meetsCollection(now int64, came *cache.Element, prev *held, hash uint64) bool {
	if !prev.shared {
		return false
	}
	if came.Value.Form != cache.FormHash || prev.collection().Kind() != collection.Hash {
		return came.Written().Before(prev.Stamp) || came.Written() == prev.Stamp && prev.State == cache.Live
	}
	if r.plain() {
		if flat, ok := collection.Flatten(prev.Element); ok {
			h := *prev
			h.Element = flat
			r.clock.Observe(now, h.Stamp)
			r.redigest(prev, &h)
			r.mem.store(h, hash, now)
			*prev = h
			return false
		}
	}
	return true
}

// admitCollection is admit for a change that counts even if it is older than what is held.
func (r *Region) admitCollection(now int64, c *cache.Command, here *cache.Element, floor cache.Stamp, hash uint64) (rep cache.Reply, ok bool) {
	followed := r.clock.Observe(now, c.Stamp) && (c.Attr == nil || r.clock.Observe(now, cache.Stamp{Time: c.Attr.LifeFrom}))
	mergeable := isCollection(&here.Value) || here.Value.Form == cache.FormHash && collection.KindOf(&c.Value) == collection.Hash
	switch {
	case !followed:
		r.count.skewed.Add(1)
	case r.overAge(now, c), !floor.Before(c.Stamp), !mergeable && !here.Written().Before(c.Stamp):
	case r.mem.evictedNewer(c.Key, hash, c.Stamp):
	case r.undone(c, here.Attr != nil):
		rep.Gone = next(c.Stamp)
	default:
		return rep, true
	}
	r.count.stale.Add(1)
	r.refuse(now, c, here.Stamp, followed)
	return rep, false
}

// joinCollections merges two versions of which at least one is a collection; here may be zero.
// Against one of another type a version counts as a removal of the key.
func (r *Region) joinCollections(now int64, here, came *cache.Element) (h held, next *collection.Collection) {
	ours, theirs := collection.KindOf(&here.Value), collection.KindOf(&came.Value)
	kind := theirs
	if !isCollection(&came.Value) || isCollection(&here.Value) && came.Stamp.Before(here.Stamp) {
		kind = ours
	}
	h.Element = cache.Element{Key: came.Key, Stamp: came.Stamp, Accessed: max(here.Accessed, came.Accessed)}
	if came.Stamp.Before(here.Stamp) {
		h.Stamp = here.Stamp
	}
	// A flat hash that does not decode counts as a removal, too.
	var d *collection.Delta
	if theirs == kind {
		d, _ = collection.DeltaOf(came.Value, came.Stamp)
	}
	if ours == kind {
		next, _ = collection.Of(here.Value, here.Stamp)
	}
	switch {
	case d == nil:
		h.Attr = here.Attr
		if mutant.Off(mutant.KeyRemovalCutsOlderMembers) {
			return h, next
		}
		return h, next.Cut(came.Written())
	case next == nil:
		h.Attr, next = r.collectionAttr(came, false), collection.Empty(kind).Cut(here.Written())
	case endedBefore(here, d.Born()):
		h.Attr, next = r.collectionAttr(came, false), collection.Empty(kind).Cut(next.Floor())
	case endedBefore(came, next.Born()):
		h.Attr = r.collectionAttr(here, false)
		return h, next
	case here.State != cache.Live && here.Stamp.Before(d.Born()): // its lifetime ended with its last member
		h.Attr = r.collectionAttr(came, false)
	default:
		h.Attr = r.laterLife(*here, *came)
	}
	return h, r.mergeDelta(next, d, r.clock.Reached(now))
}

// endedBefore reports whether an element had expired when a collection was created under its
// key. That holds by the writer's clock, whatever the time is here.
func endedBefore(e *cache.Element, born cache.Stamp) bool {
	return e.State == cache.Live && e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, born.UnixMilli())
}

// laterLife returns the attributes of the version whose lifetime was set last.
func (r *Region) laterLife(here, came cache.Element) *cache.Attributes {
	here.Attr, came.Attr = r.collectionAttr(&here, false), r.collectionAttr(&came, false)
	if came.LaterLife(&here) {
		return came.Attr
	}
	return here.Attr
}

// survivor returns the string among two versions if nothing is left of the collection that it
// replaced. It gets a stamp that beats the collection's everywhere.
func survivor(here, came *cache.Element, left *collection.Collection) (text cache.Element, ok bool) {
	text, other := *here, came
	if isCollection(&here.Value) {
		text, other = *came, here
	}
	if left.Len() > 0 || text.Attr == nil || text.State != cache.Live || collection.KindOf(&text.Value) != collection.None || left.Floor() != text.Written() {
		return text, false
	}
	if !other.Stamp.Before(text.Stamp) {
		a := text.Attr.WithLife(&text)
		a.Written = text.Written()
		text.Attr, text.Stamp = a, next(other.Stamp)
	}
	return text, true
}
