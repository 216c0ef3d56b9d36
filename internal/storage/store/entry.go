// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"

	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
)

// An Entry is the in-memory form of an element or tombstone, and takes 32 bytes. It is modified
// under its shard's write lock. The exceptions are accessed and the flags in head, which readers
// update atomically under the read lock.
type Entry struct {
	head    *header // start of the allocation with the key and value (entry_layout.go); assign it only in roots.go
	*traits         // nil if and only if the slot is free
	time    uint64  // the stamp's time; the stamp's node is traits.writer
	// accessed is the time of the last access in Unix ms, shifted left by tickBits. The eviction
	// policy uses the low bits.
	accessed uint64
}

// tickBits is the number of low bits in Entry.accessed that are not part of the time. LRU-style
// policies use them to order accesses within one millisecond.
const tickBits = 16

func isLive(s cache.State) bool { return s == cache.Live }

func (e *Entry) free() bool { return e.traits == nil }

// hasVersion reports whether the entry is an element or a tombstone.
func (e *Entry) hasVersion() bool { return !e.free() && e.state != evictedMarker }

// Form returns the form of the entry's value.
func (e *Entry) Form() cache.Form { return e.form }

// State returns the entry's state. The entry must not be an eviction marker.
func (e *Entry) State() cache.State { return e.state }

// HasValue reports whether the entry holds a value, as opposed to a tombstone. The value may have
// expired.
func (e *Entry) HasValue() bool { return isLive(e.state) }

// IsShared reports whether peers hold the same version; see Record.Shared.
func (e *Entry) IsShared() bool { return e.shared }

// Stamp returns the version.
func (e *Entry) Stamp() cache.Stamp { return cache.Stamp{Time: e.time, Node: e.writer} }

// share marks the value as immutable, so that it can be used outside the shard's lock. It returns
// the entry's Go value, if any.
func (e *Entry) share() any {
	if e.Private() {
		e.head.And(^uint32(privateBit))
	}
	if e.extra == nil {
		return nil
	}
	return e.extra.object
}

// Hidden returns the version that peers hold if this entry has overwritten that version with a
// local-only write, and nil otherwise. See HiddenVersion.
func (e *Entry) Hidden() *HiddenVersion {
	if e.extra == nil {
		return nil
	}
	return e.extra.hidden
}

// HasRemovedMembers reports whether the entry is a collection with tombstones.
func (e *Entry) HasRemovedMembers() bool {
	c := e.boxedCollection()
	return c != nil && c.RemovedBytes() > 0
}

// OrderStamp returns the stamp by which replicas order the entry for eviction. For an entry that
// was written only locally, it is the stamp of the version that peers hold, if there is one.
// Otherwise it is the entry's own stamp.
func (e *Entry) OrderStamp() cache.Stamp {
	if hidden := e.Hidden(); hidden != nil {
		return hidden.Stamp
	}
	return e.Stamp()
}

// LastAccess returns the time of the last recorded access, in Unix ms.
func (e *Entry) LastAccess() int64 { return int64(atomic.LoadUint64(&e.accessed) >> tickBits) }

// Expired reports whether the entry's TTL or idle time has run out at time now.
func (e *Entry) Expired(now int64) bool {
	if e.ttlAttrs != nil {
		return now > e.ttl().end(e.time)
	}
	return e.attr.Expired(e.Stamp().UnixMilli(), e.LastAccess(), now)
}

// load copies the entry into el, and marks the value as immutable. It takes a pointer because
// returning an Element would copy 96 bytes at every level of the call stack.
func (e *Entry) load(el *cache.Element) {
	el.Key, el.Value.Bytes = e.LentKey(), e.Bytes()
	el.Value.Held = e.share()
	el.Value.Form = e.form
	el.Attr = e.Attr()
	el.Stamp = e.Stamp()
	el.Accessed = e.LastAccess()
	el.State = e.state
	if e.holdsPackedCollection() {
		el.Value = unpacked(el.Value.Bytes, el.Stamp)
	}
}

// Record returns a copy of the entry that stays valid after the shard is unlocked.
func (e *Entry) Record() (rec Record) {
	e.loadRecord(&rec)
	return rec
}

// recordWithoutValue returns the entry as a Record with an empty value, which avoids unpacking a
// packed collection. The key is valid only until the entry changes, and the attributes may point to
// buffer.
func (e *Entry) recordWithoutValue(buffer *cache.Attributes) Record {
	el := cache.Element{Key: e.LentKey(), Attr: e.AttrIn(buffer), Stamp: e.Stamp(), Accessed: e.LastAccess(), State: e.state}
	return Record{Element: el, Shared: e.shared, Hidden: e.Hidden()}
}

func (e *Entry) loadRecord(rec *Record) {
	e.load(&rec.Element)
	rec.Shared = e.shared
	rec.Hidden = e.Hidden()
	rec.ShortensLife = e.mark
}

// Size returns the combined length of the key and the value, in bytes.
func (e *Entry) Size() int64 {
	if e.holdsPackedCollection() {
		return int64(len(e.LentKey()) + collection.PackedSize(e.Bytes()))
	}
	if e.form != cache.FormCollection || e.extra == nil {
		return int64(e.dataLen())
	}
	v := cache.Value{Bytes: e.Bytes(), Held: e.extra.object, Form: e.form}
	return int64(len(e.LentKey()) + v.Size())
}

// fill stores rec in the entry. It does not update the access time or the position in the eviction
// heap.
func (e *Entry) fill(rec *Record, common *traitCache, from *spares, roots *rootSet) {
	e.time = rec.Stamp.Time
	t := traits{attr: rec.Attr, writer: rec.Stamp.Node, flags: flags{rec.State, rec.Value.Form, rec.Shared, rec.ShortensLife}}
	if rec.Value.Held == nil && rec.Hidden == nil && len(rec.Key)+len(rec.Value.Bytes) <= MaxPrivate {
		e.pack(rec.Key, rec.Value.Bytes, common.get(t), ttlOf(rec.Attr), from, roots)
		return
	}
	whole, roomy := rec.Whole, uint32(0)
	// If the value is the one already stored, as when only the TTL changes, keep its allocation.
	if !e.free() && e.extra != nil && (isJoined(e.extra.data, rec.Key, rec.Value.Bytes) || isLongValueAlone(e.extra.data, rec.Value.Bytes)) {
		whole, roomy = e.extra.data, e.head.Load()&extraCapacityBit
	}
	e.box(rec.Key, rec.Value.Bytes, whole, t, roots)
	e.head.Or(roomy)
	e.extra.object, e.extra.hidden = rec.Value.Held, rec.Hidden
}

// boxedCollection returns the entry's collection if it is stored as a Go object. It returns nil for
// a small collection that is packed into bytes, and for any other value. The result must not be
// used after the shard is unlocked.
func (e *Entry) boxedCollection() *collection.Collection {
	if e.form != cache.FormCollection || e.extra == nil {
		return nil
	}
	c, _ := e.extra.object.(*collection.Collection)
	return c
}

// SharedVersion returns the version that replicas compare for this key (see Record.SharedVersion),
// or the zero stamp if e is nil. It avoids building a Record, which would make the value immutable.
func (e *Entry) SharedVersion() (version cache.Stamp) {
	switch {
	case e == nil:
		return version
	case e.Hidden() != nil:
		return cache.VersionOf(e.Hidden().Stamp, e.Hidden().Attr, e.Hidden().State)
	case !e.shared:
		return version
	}
	version = cache.VersionOf(e.Stamp(), e.AttrIn(new(cache.Attributes)), e.state)
	if e.holdsPackedCollection() {
		version.Node ^= cache.NodeID(collection.PackedChecksum(e.Bytes()))
	} else if members := e.boxedCollection(); members != nil {
		version.Node ^= cache.NodeID(members.Checksum())
	}
	return version
}

// Kind returns the type of the value.
func (e *Entry) Kind() collection.Kind {
	if members := e.boxedCollection(); members != nil {
		return members.Kind()
	}
	return collection.KindOf(&cache.Value{Bytes: e.Bytes(), Form: e.form})
}
