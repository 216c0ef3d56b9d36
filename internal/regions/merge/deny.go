// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A peer that has restored a region from its files may hold elements that were removed while it was
// down, and whose tombstones have since been purged. If this node once had a version and now has no
// record of it, that version must have been removed. The node then denies it: it replies with the
// oldest tombstone that removes the version, so that no other write is affected.

// Deny strips from a peer's element whatever has been removed on this node, and returns the change
// that does the same on the peer. If nothing is left of the element, it sets e.Stamp to zero.
//
// had reports whether this node has received a version and not evicted it. known is the time (Unix
// ms) up to which this node has also received TTL changes and accesses. onDisk reports whether a
// disk holds a key.
func (l *Layer) Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64, onDisk func(key string) bool) (denial cache.Change, denied bool) {
	if l == nil || e.State != cache.Live {
		return denial, false
	}
	held, found := l.table.Lookup(e.Key)
	// If the TTL was set together with a version that this node has received, this node knew that
	// TTL too.
	if e.LifeTime() == e.Stamp.Time && had(e.Stamp) && e.Attr.MaxIdle <= 0 {
		known = max(known, e.LifeBegan())
	}
	// A missing key proves no removal if it may have expired here or been spooled to disk.
	if !found && (mayHaveExpired(e, known) || onDisk(e.Key)) {
		return denial, false
	}
	kind := collection.KindOf(&e.Value)
	if kind == collection.None {
		if found || !had(e.Stamp) {
			return denial, false
		}
		return l.denyKey(e), true
	}
	// For a collection, compare member by member.
	members, ok := comparedMembers(now, &held, kind)
	delta, err := collection.DeltaOf(e.Value, e.Stamp)
	if !ok || err != nil {
		return denial, false
	}
	removals, lasting := delta.Deny(members, had, cache.StampAt(known+1, 0).Time)
	switch {
	case removals == nil:
		return denial, false
	// For a hash, remove the whole key, because the removal of a hash also deletes fields that were
	// written to it later.
	case kind == collection.Hash && !found && lasting:
		return l.denyKey(e), true
	}
	if e.Attr.LifeFrom == 0 {
		e.Attr = l.attrs.ForCollection(e, false)
	}
	e.Value, e.Stamp = cache.Value{Held: delta, Form: cache.FormCollection}, store.Successor(e.Stamp)
	denial = cache.Change{Op: cache.Put, Element: *e}
	denial.Element.Value = removals.Value()
	return denial, true
}

func (l *Layer) denyKey(e *cache.Element) cache.Change {
	denial := cache.Change{Op: cache.Remove, Region: l.region, Element: cache.Element{Key: e.Key, Stamp: store.Successor(e.Stamp), State: cache.Tombstone}}
	e.Stamp = cache.Stamp{}
	l.refusals.stale.Add(1)
	return denial
}

// mayHaveExpired reports whether the peer's element e may have expired here although it is live
// there. That is possible if the peer set its TTL, or accessed it, after knownUpTo (Unix ms),
// because this node may have missed that.
func mayHaveExpired(e *cache.Element, knownUpTo int64) bool {
	a := e.Attr
	if a.Eternal {
		return a.LifeFrom > cache.OwnLife && e.LifeBegan() > knownUpTo
	}
	return e.LifeBegan() > knownUpTo || (a.MaxIdle > 0 && e.Accessed > knownUpTo)
}

// comparedMembers returns the stored collection against which a peer's members are compared. It is
// empty if the key is absent. ok is false if the key holds anything but an unexpired, replicated
// collection of this kind; the stamps then decide.
func comparedMembers(now int64, held *store.Record, kind collection.Kind) (members *collection.Collection, ok bool) {
	if held.Attr == nil {
		return collection.Empty(kind), true
	}
	expired := held.State == cache.Live && !held.Live(now)
	if expired || !held.Shared || collection.KindOf(&held.Value) != kind {
		return nil, false
	}
	members, err := collection.Of(held.Value, held.Stamp)
	return members, err == nil
}
