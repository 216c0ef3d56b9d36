// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Shared returns the version of a key that this node shares with its peers, in any state, or a
// range tombstone if key is a cache.FloorKey. If a local value hides the shared version, Shared
// returns the hidden version. ok is false if there is none.
func (l *Layer) Shared(key string) (e cache.Element, ok bool) {
	if l == nil {
		return e, false
	}
	if op, name, isRange := cache.SplitFloor(key); isRange {
		return l.Range(op, name)
	}
	rec, ok := l.table.Lookup(key)
	return rec.SharedElement(), ok && !rec.SharedStamp().IsZero()
}

// Each calls yield for every range tombstone and every element shared with peers, until yield
// returns false. A version that was removed or hidden only on this node appears as Forgotten or as
// a Tombstone, with the stamp that peers hold. yield runs under a shard lock, and must not call the
// region.
func (l *Layer) Each(yield func(cache.Element) bool) {
	if l == nil {
		return
	}
	for _, e := range l.ranges.elements() {
		if !yield(e) {
			return
		}
	}
	l.table.Each(func(rec store.Record) bool { return rec.SharedStamp().IsZero() || yield(rec.SharedElement()) })
}

// Common returns the version of a key that this node shares with its peers, ignoring any local
// value. That is the live element, or else a Tombstone for the newest known removal of the key or
// of a range that includes it. ok is false if there is neither. The call does not count as an
// access.
func (l *Layer) Common(now int64, key string) (e cache.Element, ok bool) {
	if l == nil {
		return e, false
	}
	rec, found := l.table.Lookup(key)
	if found && !rec.SharedStamp().IsZero() {
		e = rec.SharedElement()
	}
	tags := ""
	if e.Attr != nil {
		tags = e.Attr.Tags
	}
	if s := l.RemovedUpTo(key, tags); s.Compare(e.Stamp) > 0 {
		return cache.Element{Key: key, Attr: l.attrs.Default, Stamp: s, State: cache.Tombstone}, true
	}
	switch e.State {
	case cache.Live:
		ok = e.Attr != nil && !e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now)
	case cache.Tombstone:
		ok = true
	}
	if !ok {
		return cache.Element{}, false
	}
	return e, true
}

// Covering returns the group, prefix and tag tombstones that cover a key at stamp s. An element
// deleted by one of them becomes a tombstone with the same stamp, which a digest cannot distinguish
// from the live element. Such a tombstone must therefore be sent together with its range tombstone.
func (l *Layer) Covering(key, tags string, s cache.Stamp) []cache.Element {
	if l == nil {
		return nil
	}
	return l.ranges.covering(key, tags, s)
}

// Range returns a range tombstone as an element. Its stamp is zero unless found.
func (l *Layer) Range(op cache.Op, name string) (e cache.Element, found bool) {
	e = cache.Element{Key: cache.FloorKey(op, name), State: cache.Floor}
	if l != nil {
		e.Stamp, found = l.ranges.get(op, name)
	}
	return e, found
}

// Ranges returns all range tombstones.
func (l *Layer) Ranges() []cache.Element {
	if l == nil {
		return nil
	}
	return l.ranges.elements()
}

// Covers reports whether a range tombstone covers version s of a key with the given tags.
func (l *Layer) Covers(key, tags string, s cache.Stamp) bool {
	return l != nil && l.ranges.verdictOn(key, tags, s) != store.Keep
}

// NewestRange returns the newest range tombstone that includes the key or one of the tags. Its stamp is
// zero if there is none.
func (l *Layer) NewestRange(key, tags string) (s cache.Stamp, op cache.Op, name string) {
	if l == nil {
		return s, op, name
	}
	return l.ranges.newestCovering(key, tags)
}

// RemovedUpTo returns the stamp of the newest range tombstone that includes the key or one of the
// tags, or zero.
func (l *Layer) RemovedUpTo(key, tags string) cache.Stamp {
	s, _, _ := l.NewestRange(key, tags)
	return s
}
