// SPDX-License-Identifier: Apache-2.0

package merge

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// Shared returns what peers hold of a key too, in any state, range tombstones included:
// what is hidden here rather than what hides it. ok is whether there is any.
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

// Each offers every element that peers hold too, and every range tombstone, until yield
// returns false. Where this node forgot or hides what its peers hold, the
// element is Forgotten or a Tombstone with the peers' stamp. Writers of a part
// of the region wait meanwhile: yield must not call back.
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

// Common returns the version of a key that a replicated region has in common
// with its peers, whatever this node hides it with: the live element; else, as
// a Tombstone, the newest removal that is known, of the key alone or of many;
// else false. It notes no access.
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

// Covering returns the range tombstones of groups, prefixes and tags that cover a key at a stamp.
// The tombstone that one of them leaves has the stamp of its element, so a digest cannot distinguish
// the two: it must be sent together with the range tombstone.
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

// Covers reports whether a range tombstone covers a version of a key with some tags.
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

// RemovedUpTo returns the stamp of NewestRange.
func (l *Layer) RemovedUpTo(key, tags string) cache.Stamp {
	s, _, _ := l.NewestRange(key, tags)
	return s
}
