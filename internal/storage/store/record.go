// SPDX-License-Identifier: Apache-2.0

package store

import (
	"lateral/cache"
	"lateral/internal/storage/collection"
)

// A Verdict is what becomes of an element.
type Verdict uint8

const (
	Keep      Verdict = iota
	Drop              // without a trace
	Tombstone         // leaves a tombstone with the stamp that peers know
	Uncover           // leaves what it hid (Record.Hidden)
)

// A Record is an element with what this node knows of its peers' copies. It is the form in which
// the general path reads and stores an entry, and its value is immutable.
type Record struct {
	cache.Element

	// Shared says that peers hold this very version, and the digest counts it. It is never set in
	// a region that is not replicated.
	Shared bool

	// ShortensLife says that a version which it replaced may live longer; it has
	// a meaning only in a replicated region.
	ShortensLife bool

	// Hidden is the version that peers hold, if this one is local; else nil. The digest counts it
	// in place of this one.
	Hidden *HiddenVersion

	// These two are arguments of Table.Store, and zero in a record that was read.
	Whole      string // see cache.Command.Whole
	PurgeAfter uint64 // of a tombstone: the time that must be stable before it goes, if later than its stamp
}

// A HiddenVersion is the version that peers hold under a key where a caller of this
// node wrote something that stays here (LocalOnly, IsLateral=false). It keeps
// its place in the digest, so that the replicas stay comparable.
type HiddenVersion struct {
	Stamp cache.Stamp
	Attr  *cache.Attributes
	State cache.State // Tombstone, or Forgotten for a value
}

// SharedStamp returns the version that peers hold too, zero if there is none.
func (rec *Record) SharedStamp() cache.Stamp {
	switch {
	case rec.Hidden != nil:
		return rec.Hidden.Stamp
	case rec.Shared:
		return rec.Stamp
	}
	return cache.Stamp{}
}

// OrderStamp is the stamp by which replicas evict, and which range tombstones are compared with:
// that of the version they have in common, if there is one.
func (rec *Record) OrderStamp() cache.Stamp {
	if rec.Hidden != nil {
		return rec.Hidden.Stamp
	}
	return rec.Stamp
}

// SharedElement returns the element as replicas compare it: what is hidden rather
// than what hides it.
func (rec *Record) SharedElement() cache.Element {
	if hidden := rec.Hidden; hidden != nil {
		return cache.Element{Key: rec.Key, Attr: hidden.Attr, Stamp: hidden.Stamp, State: hidden.State}
	}
	return rec.Element
}

// IsCollection reports whether a value has members with stamps of their own.
func IsCollection(v *cache.Value) bool { return v.Form == cache.FormCollection }

// Collection returns the collection of a live element or a tombstone, nil if it has none.
func (rec *Record) Collection() *collection.Collection {
	c, _ := rec.Value.Held.(*collection.Collection)
	return c
}

// EmptyDelta returns what peers need of a shared collection that keeps its members, else nil.
func (rec *Record) EmptyDelta() *collection.Delta {
	if c := rec.Collection(); c != nil && rec.Shared {
		return c.Unchanged()
	}
	return nil
}

// Began returns the stamp of the oldest write that the element may have anything of.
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

// evictedMarker is the state of what remains of an element that was evicted before every node had
// it. It keeps out the older version that a node which was away may bring when there is room
// again. It is not in the digest, and no record has this state.
const evictedMarker cache.State = 255

// A Write is what the steps of one write on the general path share: the time, and what the key held
// when its shard was locked. It is valid until that is unlocked.
//
// The command is not a field: it would escape to the heap together with the strings of prev.
type Write struct {
	Now     int64  // ms since 1970
	LogTime int64  // by which the lifetime of a foreign version is judged
	Hash    uint64 // of the key
	Prev    Record // zero unless found
	Found   bool   // memory has the key, in any state but evictedMarker
	Live    bool   // found, and prev is a value that has not expired

	Merged *collection.Delta // what makes the collection of prev into the new one; nil if nothing does
}

// FoundDead reports whether the key has a tombstone, a placeholder or an expired value.
func (w *Write) FoundDead() bool { return w.Found && !w.Live }

// LiveShared reports whether the key has a live value that peers hold too.
func (w *Write) LiveShared() bool { return w.Live && w.Prev.Shared }

// SharedVersion is SharedStamp as a digest counts it: combined with the lifetime and the members.
func (rec *Record) SharedVersion() cache.Stamp {
	switch {
	case rec.Hidden != nil:
		return cache.VersionOf(rec.Hidden.Stamp, rec.Hidden.Attr, rec.Hidden.State)
	case rec.Shared:
		return rec.Version()
	}
	return cache.Stamp{}
}
