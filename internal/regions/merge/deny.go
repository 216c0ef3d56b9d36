// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A peer that has restored a region from its files may hold what was removed while it was off, and those
// tombstones are purged by now. But a version that this node has had, and has no trace of, was removed.
// So it is answered with the least tombstone that takes it, which takes no other write.

// Deny takes out of a peer's element what has been removed here, and returns the change that does the same
// at the peer. had reports whether a version has been on this node, and was not evicted. Lifetimes and
// accesses up to known (ms) have been here too. If nothing is left of the element, its stamp is zero.
// onDisk reports whether a disk has a key.
func (l *Layer) Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64, onDisk func(key string) bool) (denial cache.Change, denied bool) {
	if l == nil || e.State != cache.Live {
		return denial, false
	}
	held, found := l.table.Lookup(e.Key)
	if e.LifeTime() == e.Stamp.Time && had(e.Stamp) && e.Attr.MaxIdle <= 0 { // the lifetime has come with that version
		known = max(known, e.LifeBegan())
	}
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
	members, ok := comparedMembers(now, &held, kind)
	delta, err := collection.DeltaOf(e.Value, e.Stamp)
	if !ok || err != nil {
		return denial, false
	}
	removals, lasting := delta.Deny(members, had, cache.StampAt(known+1, 0).Time)
	switch {
	case removals == nil:
		return denial, false
	case kind == collection.Hash && !found && lasting: // the removal of a hash takes its later fields too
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

// mayHaveExpired reports whether a peer has prolonged the life of an element without this node's knowledge.
func mayHaveExpired(e *cache.Element, known int64) bool {
	a := e.Attr
	if a.Eternal {
		return a.LifeFrom > cache.OwnLife && e.LifeBegan() > known
	}
	return e.LifeBegan() > known || (a.MaxIdle > 0 && e.Accessed > known)
}

// comparedMembers returns what a key has of a collection of a kind, which is empty if it holds nothing. ok is
// false if it holds something else, which the stamps decide on.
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
