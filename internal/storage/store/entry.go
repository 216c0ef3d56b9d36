// SPDX-License-Identifier: Apache-2.0

package store

import (
	"sync/atomic"

	"lateral/cache"
	"lateral/internal/storage/collection"
)

// An Entry is an element as memory holds it, in 32 bytes. It is written under the write lock of its
// shard, but for accessed and the header, which readers write atomically under the read lock.
type Entry struct {
	head     *header // leads to key and value (payload.go)
	*traits          // nil exactly in a free slot
	time     uint64  // of its stamp; the writer is in traits
	accessed uint64  // ms << tickBits, and bits of the policy; readers write it
}

// tickBits order accesses within one millisecond.
const tickBits = 16

func isLive(s cache.State) bool { return s == cache.Live }

func (e *Entry) free() bool { return e.traits == nil }

// hasVersion reports whether the entry is an element or a tombstone.
func (e *Entry) hasVersion() bool { return !e.free() && e.state != evictedMarker }

// Form returns that of the value.
func (e *Entry) Form() cache.Form { return e.form }

// State returns that of an entry with a version.
func (e *Entry) State() cache.State { return e.state }

// HasValue reports whether the entry is an element, which may have expired, and no tombstone.
func (e *Entry) HasValue() bool { return isLive(e.state) }

// IsShared returns Record.Shared.
func (e *Entry) IsShared() bool { return e.shared }

// Stamp returns the version.
func (e *Entry) Stamp() cache.Stamp { return cache.Stamp{Time: e.time, Node: e.writer} }

// share makes the value immutable, for use outside the shard's lock, and returns the Go value.
func (e *Entry) share() any {
	if e.Private() {
		e.head.And(^uint32(privateBit))
	}
	if e.extra == nil {
		return nil
	}
	return e.extra.object
}

// Hidden returns the version that the entry hides, or nil.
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

// OrderStamp is that of record.
func (e *Entry) OrderStamp() cache.Stamp {
	if hidden := e.Hidden(); hidden != nil {
		return hidden.Stamp
	}
	return e.Stamp()
}

// LastAccess returns its time in ms.
func (e *Entry) LastAccess() int64 { return int64(atomic.LoadUint64(&e.accessed) >> tickBits) }

// Expired reports whether the lifetime is over at a time.
func (e *Entry) Expired(now int64) bool {
	if e.ttlAttrs != nil {
		return now > e.ttl().end(e.time)
	}
	return e.attr.Expired(e.Stamp().UnixMilli(), e.LastAccess(), now)
}

// load fills in an element, and shares its value. Returning one would copy its 96 bytes at every
// level of the call.
func (e *Entry) load(el *cache.Element) {
	data, keyLen := e.data()
	el.Key, el.Value.Bytes = data[:keyLen], data[keyLen:]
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

// Record returns a copy that stays valid outside the lock.
func (e *Entry) Record() (rec Record) {
	e.loadRecord(&rec)
	return rec
}

// recordWithoutValue is Record without the value, which a packed collection would have to be unpacked for. Its key is lent, and
// its attributes may be in the buffer.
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

// Size counts the bytes of key and value.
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

// fill makes the entry hold rec, except for its access and rank.
func (e *Entry) fill(rec *Record, common *traitCache, from *spares) {
	e.time = rec.Stamp.Time
	t := traits{attr: rec.Attr, writer: rec.Stamp.Node, flags: flags{rec.State, rec.Value.Form, rec.Shared, rec.ShortensLife}}
	if rec.Value.Held == nil && rec.Hidden == nil && len(rec.Key)+len(rec.Value.Bytes) <= MaxPrivate {
		e.pack(rec.Key, rec.Value.Bytes, common.get(t), ttlOf(rec.Attr), from)
		return
	}
	whole, roomy := rec.Whole, uint32(0)
	if !e.free() && e.extra != nil && isJoined(e.extra.data, rec.Key, rec.Value.Bytes) { // a new lifetime copies no value
		whole, roomy = e.extra.data, e.head.Load()&extraCapacityBit
	}
	e.box(joined(rec.Key, rec.Value.Bytes, whole), len(rec.Key), t)
	e.head.Or(roomy)
	e.extra.object, e.extra.hidden = rec.Value.Held, rec.Hidden
}

// boxedCollection returns the collection of an entry, or nil if it has none or an inline one. It must not leave the shard's lock.
func (e *Entry) boxedCollection() *collection.Collection {
	if e.form != cache.FormCollection || e.extra == nil {
		return nil
	}
	c, _ := e.extra.object.(*collection.Collection)
	return c
}

// SharedVersion is that of the entry's Record, but leaves the value private. A nil entry has none.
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
