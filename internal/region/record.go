// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/store/collection"
)

// A verdict is what becomes of an element.
type verdict uint8

const (
	keep      verdict = iota
	drop              // without a trace
	tombstone         // leaves a tombstone with the stamp that peers know
	uncover           // leaves what it hid (record.hidden)
)

// A record is an element with what this node knows of its peers' copies. It is the form in which
// the general path reads and stores an entry, and its value is immutable.
type record struct {
	cache.Element

	// shared says that peers hold this very version, and the digest counts it. It is never set in
	// a region that is not replicated.
	shared bool

	// shortensLife says that a version which it replaced may live longer; see tombstone.go. It has
	// a meaning only in a replicated region.
	shortensLife bool

	// hidden is the version that peers hold, if this one is local; else nil. The digest counts it
	// in place of this one.
	hidden *hiddenVersion

	// These two are arguments of table.store, and zero in a record that was read.
	whole      string // see cache.Command.Whole
	purgeAfter uint64 // of a tombstone: the time that must be stable before it goes, if later than its stamp
}

// A hiddenVersion is the version that peers hold under a key where a caller of this
// node wrote something that stays here (LocalOnly, IsLateral=false). It keeps
// its place in the digest, so that the replicas stay comparable.
type hiddenVersion struct {
	stamp cache.Stamp
	attr  *cache.Attributes
	state cache.State // Tombstone, or Forgotten for a value
}

// sharedStamp returns the version that peers hold too, zero if there is none.
func (rec *record) sharedStamp() cache.Stamp {
	switch {
	case rec.hidden != nil:
		return rec.hidden.stamp
	case rec.shared:
		return rec.Stamp
	}
	return cache.Stamp{}
}

// digestVersion is sharedStamp as the digest counts it, with the lifetime.
func (rec *record) digestVersion() cache.Stamp {
	switch {
	case rec.hidden != nil:
		return cache.VersionOf(rec.hidden.stamp, rec.hidden.attr, rec.hidden.state)
	case rec.shared:
		return rec.Version()
	}
	return cache.Stamp{}
}

// orderStamp is the stamp by which replicas evict, and which range tombstones are compared with:
// that of the version they have in common, if there is one.
func (rec *record) orderStamp() cache.Stamp {
	if rec.hidden != nil {
		return rec.hidden.stamp
	}
	return rec.Stamp
}

// asHidden returns what remains in the digest if this node hides rec, nil if nothing does.
func (rec *record) asHidden() *hiddenVersion {
	switch {
	case rec.hidden != nil:
		return rec.hidden
	case !rec.shared:
		return nil
	case rec.State == cache.Live:
		return &hiddenVersion{stamp: rec.Stamp, attr: rec.Attr, state: cache.Forgotten}
	}
	return &hiddenVersion{stamp: rec.Stamp, attr: rec.Attr, state: rec.State}
}

// sharedElement returns the element as replicas compare it: what is hidden rather
// than what hides it.
func (rec *record) sharedElement() cache.Element {
	if hidden := rec.hidden; hidden != nil {
		return cache.Element{Key: rec.Key, Attr: hidden.attr, Stamp: hidden.stamp, State: hidden.state}
	}
	return rec.Element
}

func isCollection(v *cache.Value) bool { return v.Form == cache.FormCollection }

// collection returns the collection of a live element or a tombstone, nil if it has none.
func (rec *record) collection() *collection.Collection {
	c, _ := rec.Value.Held.(*collection.Collection)
	return c
}

// emptyDelta returns what peers need of a shared collection that keeps its members, else nil.
func (rec *record) emptyDelta() *collection.Delta {
	if c := rec.collection(); c != nil && rec.shared {
		return c.Unchanged()
	}
	return nil
}

// began returns the stamp of the oldest write that the element may have anything of.
func (rec *record) began() cache.Stamp {
	if c := rec.collection(); c != nil {
		return c.Born()
	}
	return rec.Stamp
}

func (rec *record) live(now int64) bool {
	return rec.State == cache.Live && !rec.Attr.Expired(rec.Stamp.UnixMilli(), rec.Accessed, now)
}

// An evictFunc is called, under the shard's lock, with every element or tombstone that leaves
// memory or never gets in because there is no room. It reports whether to leave an evictedMarker.
type evictFunc func(rec record) (leavesMarker bool)

// evictedMarker is the state of what remains of an element that was evicted before every member had
// it. It keeps out the older version that a member which was away may bring when there is room
// again. It is not in the digest, and no record has this state.
const evictedMarker cache.State = 255
