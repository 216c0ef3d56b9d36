// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// A Verdict tells Table.Sweep what to do with an entry.
type Verdict uint8

const (
	Keep      Verdict = iota
	Drop              // remove the entry without leaving a tombstone
	Tombstone         // replace the entry with a tombstone that has the stamp known to peers
	// replace a local-only entry with the version that peers hold (Record.Hidden)
	Uncover
)

// A Record is an element together with what this node knows about the peers' versions of it.
// Table.Peek and Table.Store exchange entries in this form. Its value is immutable.
type Record struct {
	cache.Element

	// Shared is true if peers hold this same version. The version is then part of the digest, the
	// checksum by which replicas compare their contents. Shared is false for the values of a region
	// that is not replicated.
	Shared bool

	// ShortensLife is true if a version that this record replaced may have had a later expiry time.
	// It is meaningful only in a replicated region.
	ShortensLife bool

	// Hidden is the version that peers hold if this record has overwritten that version with a
	// local-only write, and nil otherwise. Replicas compare that version instead of this record.
	Hidden *HiddenVersion

	// Whole and PurgeAfter are inputs to Table.Store. They are zero in a record that was read from
	// a table.
	// Whole is optional immutable memory that the table may keep without copying: the key followed by the
	// value, or the value alone if another entry holds it too.
	Whole string
	// PurgeAfter delays the purge of a tombstone until every member has all changes up to this
	// stamp time. It has no effect unless it is later than the tombstone's stamp.
	PurgeAfter uint64
}

// A HiddenVersion is the version that peers hold for a key that this node has overwritten with a
// local-only write (LocalOnly, IsLateral=false). The node remembers it so that replicas, which
// compare checksums of their versions, still agree.
type HiddenVersion struct {
	Stamp cache.Stamp
	Attr  *cache.Attributes
	State cache.State // Tombstone, or Forgotten for a value
}

// SharedStamp returns the stamp of the version that peers hold, or the zero stamp if there is none.
func (rec *Record) SharedStamp() cache.Stamp {
	switch {
	case rec.Hidden != nil:
		return rec.Hidden.Stamp
	case rec.Shared:
		return rec.Stamp
	}
	return cache.Stamp{}
}

// OrderStamp returns the stamp that determines eviction order and is compared with range
// tombstones. For a local-only record it is the stamp of the version that peers hold, if there is
// one, so that all replicas use the same stamp.
func (rec *Record) OrderStamp() cache.Stamp {
	if rec.Hidden != nil {
		return rec.Hidden.Stamp
	}
	return rec.Stamp
}

// SharedElement returns the element that replicas compare. For a local-only record that is the
// version that peers hold, if there is one. Otherwise it is the record's own element.
func (rec *Record) SharedElement() cache.Element {
	if hidden := rec.Hidden; hidden != nil {
		return cache.Element{Key: rec.Key, Attr: hidden.Attr, Stamp: hidden.Stamp, State: hidden.State}
	}
	return rec.Element
}

// IsCollection reports whether v has the form cache.FormCollection.
func IsCollection(v *cache.Value) bool { return v.Form == cache.FormCollection }

// Collection returns the collection of a live element or a tombstone, nil if it has none.
func (rec *Record) Collection() *collection.Collection {
	c, _ := rec.Value.Held.(*collection.Collection)
	return c
}

// EmptyDelta returns a delta that changes no members, for telling peers about a write that leaves
// the members of a shared collection as they are. It returns nil if the record is not a shared
// collection.
func (rec *Record) EmptyDelta() *collection.Delta {
	if c := rec.Collection(); c != nil && rec.Shared {
		return c.Unchanged()
	}
	return nil
}

// Began returns the stamp of the oldest write that may have contributed to the element. For a
// collection, that is the write that created it.
func (rec *Record) Began() cache.Stamp {
	if c := rec.Collection(); c != nil {
		return c.Born()
	}
	return rec.Stamp
}

// Live reports whether the record is a value that has not expired.
func (rec *Record) Live(now int64) bool {
	return rec.State == cache.Live && !rec.Attr.Expired(rec.Stamp.UnixMilli(), rec.Accessed, now)
}

// evictedMarker is the state of a placeholder for an element that was evicted before all nodes had
// received it. The marker rejects older versions of the key, which a returning node might otherwise
// bring back once there is free memory. Replicas do not compare their markers, and no Record has
// this state.
const evictedMarker cache.State = 255

// A Write holds the context of one write that goes through Table.Peek and Table.Store: the time,
// and what the key held when its shard was locked. It is valid until the shard is unlocked.
//
// The command is deliberately not a field, because it would escape to the heap along with the
// strings in Prev.
type Write struct {
	Now   int64  // ms since 1970
	Hash  uint64 // hash of the key
	Prev  Record // the key's previous record; zero unless Found
	Found bool   // the key is in memory, in any state except evictedMarker
	Live  bool   // Prev is a value that has not expired

	Merged *collection.Delta // the change from Prev's collection to the new collection, or nil
}

// FoundDead reports whether the key has an expired value, or a record without a value, such as a
// tombstone. An eviction marker does not count.
func (w *Write) FoundDead() bool { return w.Found && !w.Live }

// LiveShared reports whether the key has a live value that peers hold too.
func (w *Write) LiveShared() bool { return w.Live && w.Prev.Shared }

// SharedVersion returns the version by which replicas compare this key. It combines the stamp of
// the version that peers hold with the TTL and a collection's members. It is zero if peers hold no
// version.
func (rec *Record) SharedVersion() cache.Stamp {
	switch {
	case rec.Hidden != nil:
		return cache.VersionOf(rec.Hidden.Stamp, rec.Hidden.Attr, rec.Hidden.State)
	case rec.Shared:
		return rec.Version()
	}
	return cache.Stamp{}
}
