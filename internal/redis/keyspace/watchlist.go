// SPDX-License-Identifier: Apache-2.0

package keyspace

import (
	"iter"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/redis/wire"
)

// The limits of a Watchlist. One name may be as long as an argument.
const (
	maxWatched      = 1 << 16  // keys
	maxWatchedBytes = 16 << 20 // of their names
)

// A Watchlist has the keys that a client watches, with what they were then. The zero value is empty.
type Watchlist struct {
	keys  map[Key]watchedVersion
	bytes int // of the names in keys
}

// A watchedVersion is what a watched key was. In an invalidated region an absent key is about to be filled
// from its source. A removal by a client that has changed the source then counts as a change, though
// it finds nothing here.
type watchedVersion struct {
	stamp    cache.Stamp // zero: the key was absent
	portable cache.Stamp // see portableVersion
	ttl      uint64      // of its lifetime, which EXPIRE changes apart from the value
	removals uint64      // of a key that was absent, in an invalidated region
}

// unknownVersion is that of no key, and counts as a change.
var unknownVersion = watchedVersion{stamp: cache.Stamp{Time: 1}, portable: cache.Stamp{Time: 1}}

func versionOf(k Key) (v watchedVersion) {
	if k.Region.tiered.Load() {
		return tieredVersionOf(k)
	}
	var removals uint64
	if k.Region.invalidated {
		removals = k.Region.Removals(k.Name) // before the element: a removal between the two counts
	}
	e, _ := k.Region.probe(k.Region.Now(), k.Name)
	v.portable = portableVersion(k.Region, &e)
	if k.Region.Ordered { // the primary compares it, and is sent the stamp alone
		v.stamp = e.Version()
		return v
	}
	v.stamp = e.Stamp
	if e.Value.Form == cache.FormCollection {
		v.stamp = e.Version() // a late change by a peer leaves the stamp as it is
	}
	if v.stamp.IsZero() {
		v.removals = removals
	}
	if e.Attr != nil {
		v.ttl = e.Attr.LifeFrom
	}
	return v
}

// Add watches those of some keys that are not watched yet.
func (l *Watchlist) Add(s *Session, keys [][]byte) error {
	if len(l.keys)+len(keys) > maxWatched || l.bytes+wire.Size(keys) > maxWatchedBytes {
		return wire.OverLimit("a client may watch %d keys of %d MiB together", maxWatched, maxWatchedBytes>>20)
	}
	for _, key := range keys {
		Expect(s, s.Key(key))
	}
	for _, key := range keys {
		if k := s.Key(key); !l.Has(k) && !s.Missed() {
			l.set(k, versionOf(k))
		}
	}
	return nil
}

// Expect is the function of that name for all watched keys.
func (l *Watchlist) Expect(s *Session) {
	for k := range l.keys {
		Expect(s, k)
	}
}

func (l *Watchlist) set(k Key, v watchedVersion) {
	if l.keys == nil {
		l.keys = map[Key]watchedVersion{}
	}
	if !l.Has(k) {
		l.bytes += len(k.Name)
	}
	l.keys[k.Clone()] = v // an assignment replaces the map's key, too
}

// Size estimates the memory of the list.
func (l *Watchlist) Size() int {
	const perKey = 128
	return l.bytes + perKey*len(l.keys)
}

// Has reports whether a key is watched.
func (l *Watchlist) Has(k Key) bool {
	_, watched := l.keys[k]
	return watched
}

// Set watches a key of a forwarded region, at the Value.Version that another member has reported.
func (l *Watchlist) Set(k Key, stamp cache.Stamp) { l.set(k, watchedVersion{stamp: stamp}) }

// Fail watches a key after its version could not be read, so that it counts as changed.
func (l *Watchlist) Fail(k Key) { l.set(k, unknownVersion) }

// All yields the keys and their stamps, in no order.
func (l *Watchlist) All() iter.Seq2[Key, cache.Stamp] {
	return func(yield func(Key, cache.Stamp) bool) {
		for k, v := range l.keys {
			if !yield(k, v.stamp) {
				return
			}
		}
	}
}

// Changed reports whether a watched key has changed.
func (l *Watchlist) Changed() bool {
	for k, v := range l.keys {
		if v == unknownVersion || versionOf(k) != v {
			return true
		}
	}
	return false
}

// DropInvalidated follows a transaction that has only stored values. It removes those of keys that
// a peer has invalidated since Changed was called: the gate excludes only the sessions of this node.
func (l *Watchlist) DropInvalidated(s *Session) {
	for k, v := range l.keys {
		if !k.Region.invalidated || !v.stamp.IsZero() {
			continue
		}
		if k.Region.Removals(k.Name) != v.removals {
			// It fails only when the node stops.
			k.Region.Do(s.ctx, cache.Command{Op: cache.Remove, Origin: cache.LocalOnly, Key: k.Name})
		}
	}
}

// Version returns what Watchlist.All would yield for the key.
func (k Key) Version() cache.Stamp { return versionOf(k).stamp }

// AppendVersion appends a key with its present version, for Keyspace.ReadVersion on another member.
func (k Key) AppendVersion(b []byte) []byte { return versionOf(k).append(b, k) }

func (v watchedVersion) append(b []byte, k Key) []byte {
	if !k.Region.HasCommonVersions() {
		v.stamp = cache.Stamp{}
	}
	return valuecodec.AppendStamp(valuecodec.AppendStamp(k.append(b), v.stamp), v.portable)
}

// AppendOrdered appends the versions of the keys of ordered regions, and reports whether another key has changed.
func (l *Watchlist) AppendOrdered(b []byte) (_ []byte, changed bool) {
	for k, v := range l.keys {
		if k.Region.Ordered {
			b = v.append(b, k)
		} else if versionOf(k) != v {
			changed = true
		}
	}
	return b, changed
}

// Adopt watches the keys in results of Key.AppendVersion, at the versions that another member has given them.
func (l *Watchlist) Adopt(space *Keyspace, versions string) {
	for in := (valuecodec.Reader{Rest: versions}); in.Rest != "" && in.Bad == ""; {
		key := space.readKey(&in)
		v := watchedVersion{stamp: in.Stamp(), portable: in.Stamp()}
		if in.Bad == "" {
			l.set(key, v)
		}
	}
}

// ReadVersion reads a key, and reports whether it has another version here. Both are zero if the reader fails.
func (k *Keyspace) ReadVersion(in *valuecodec.Reader) (key Key, changed bool) {
	key = k.readKey(in)
	stamp, portable := in.Stamp(), in.Stamp()
	if in.Bad != "" {
		return Key{}, false
	}
	here := versionOf(key)
	if !stamp.IsZero() && key.Region.HasCommonVersions() {
		return key, here.stamp != stamp
	}
	return key, here == unknownVersion || here.portable != portable
}
