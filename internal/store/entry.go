// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"strings"
	"sync/atomic"
	"unsafe"

	"lateral/cache"
	"lateral/internal/borrow"
	"lateral/internal/store/collection"
)

// An Entry is an element as memory holds it, in 48 bytes. It is written under the write lock of its
// shard, but for the two fields that readers write atomically under the read lock.
type Entry struct {
	// data is the key and then the bytes of the value, in one allocation; a string would take four
	// bytes more. The key never changes. The bytes change only while privateBit is set, and the
	// allocation then has patchRoom(dataLen) bytes. A collection has no bytes, but extra.object.
	data *byte

	*traits         // nil exactly in a free slot
	time     uint64 // of its stamp; the writer is in traits
	accessed uint64 // ms << tickBits, and bits of the policy; readers write it
	length   uint32 // of data, at least keyLen; and privateBit, which readers clear
	keyLen   uint32
	hash     uint32      // the lower half of the key's
	state    cache.State // or evictedMarker; Table.recount precedes a change
	form     cache.Form
	shared   bool // see Record.Shared
	mark     bool // ByMRU: read since it was put; else Record.ShortensLife
}

// privateBit says that the value, bytes or a collection, has not left the shard's lock. A write
// may then change it in place, and leaves no garbage. Code that takes a value out of the lock must
// call share; code that only lends it uses package borrow.
const privateBit = 1 << 31

// MaxPrivate is the size up to which a put copies bytes under the shard's lock.
const MaxPrivate = 8 << 10

// tickBits order accesses within one millisecond.
const tickBits = 16

func isLive(s cache.State) bool { return s == cache.Live }

func (e *Entry) dataLen() int { return int(atomic.LoadUint32(&e.length) &^ privateBit) }

// Private reports whether the value can be changed without a copy.
func (e *Entry) Private() bool { return atomic.LoadUint32(&e.length)&privateBit != 0 }
func (e *Entry) free() bool    { return e.traits == nil }

// hasVersion reports whether the entry is an element or a tombstone.
func (e *Entry) hasVersion() bool { return !e.free() && e.state != evictedMarker }

// Key returns the key, which never changes.
func (e *Entry) Key() string { return unsafe.String(e.data, e.keyLen) }

// Bytes returns those of the value. They are valid only under the shard's lock.
func (e *Entry) Bytes() string { return unsafe.String(e.data, e.dataLen())[e.keyLen:] }

// Attr returns the attributes.
func (e *Entry) Attr() *cache.Attributes { return e.attr }

// Form returns that of the value.
func (e *Entry) Form() cache.Form { return e.form }

// HasValue reports whether the entry is an element, which may have expired, and no tombstone.
func (e *Entry) HasValue() bool { return isLive(e.state) }

// IsShared returns Record.Shared.
func (e *Entry) IsShared() bool { return e.shared }

// Stamp returns the version.
func (e *Entry) Stamp() cache.Stamp { return cache.Stamp{Time: e.time, Node: e.writer} }

// setData makes the entry hold immutable bytes.
func (e *Entry) setData(whole string) {
	e.data, e.length = unsafe.StringData(whole), uint32(len(whole))
}

// room is the capacity of private bytes. The allocator rounds up at least as much.
func room(length int) int {
	if length <= 32 {
		return (length + 7) &^ 7
	}
	return (length + 15) &^ 15
}

// privateCopy returns key and value in an allocation of their room.
func privateCopy(key, value string) string {
	b := make([]byte, 0, room(len(key)+len(value)))
	b = append(b, key...)
	return borrow.String(append(b, value...))
}

// setValue copies bytes into an entry that is no collection. whole is that of cache.Command.
func (e *Entry) setValue(value, whole string) {
	length := int(e.keyLen) + len(value)
	switch {
	case e.Private() && length <= MaxPrivate && room(length) == room(e.dataLen()):
		copy(unsafe.Slice(e.data, length)[e.keyLen:], value)
	case whole != "" || length > MaxPrivate:
		e.setData(joined(e.Key(), value, whole))
		return
	default:
		e.setData(privateCopy(e.Key(), value))
	}
	e.length = uint32(length) | privateBit
}

// share makes the value immutable, for use outside the shard's lock, and returns the Go value.
func (e *Entry) share() any {
	if e.Private() {
		atomic.AndUint32(&e.length, ^uint32(privateBit))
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
	return e.attr.Expired(e.Stamp().UnixMilli(), e.LastAccess(), now)
}

// load fills in an element, and shares its value. Returning one would copy its 96 bytes at every
// level of the call.
func (e *Entry) load(el *cache.Element) {
	el.Key = e.Key()
	el.Value.Bytes = e.Bytes()
	el.Value.Held = e.share()
	el.Value.Form = e.form
	el.Attr = e.attr
	el.Stamp = e.Stamp()
	el.Accessed = e.LastAccess()
	el.State = e.state
}

// Record returns a copy that stays valid outside the lock.
func (e *Entry) Record() (rec Record) {
	e.loadRecord(&rec)
	return rec
}

func (e *Entry) loadRecord(rec *Record) {
	e.load(&rec.Element)
	rec.Shared = e.shared
	rec.Hidden = e.Hidden()
	rec.ShortensLife = e.mark
}

// Size counts the bytes of key and value.
func (e *Entry) Size() int64 {
	if e.form != cache.FormCollection || e.extra == nil {
		return int64(e.dataLen())
	}
	v := cache.Value{Bytes: e.Bytes(), Held: e.extra.object, Form: e.form}
	return int64(int(e.keyLen) + v.Size())
}

// fill makes the entry hold rec, except for its access and rank.
func (e *Entry) fill(rec *Record, common *traitCache) {
	e.setData(joined(rec.Key, rec.Value.Bytes, rec.Whole))
	e.traits = common.get(rec.Attr, rec.Stamp.Node, extra{rec.Value.Held, rec.Hidden})
	e.keyLen, e.form = uint32(len(rec.Key)), rec.Value.Form
	e.time, e.state = rec.Stamp.Time, rec.State
	e.shared, e.mark = rec.Shared, rec.ShortensLife
}

// joined returns key and value in one string. A key alone is copied, too: it may be a part of
// something large that it would keep alive.
func joined(key, value, whole string) string {
	switch {
	case value == "":
		return strings.Clone(key)
	case isJoined(whole, key, value):
		return whole
	}
	return key + value
}

// isJoined reports whether whole is the key and then the very memory of the value.
func isJoined(whole, key, value string) bool {
	if len(whole) != len(key)+len(value) || whole[:len(key)] != key {
		return false
	}
	return unsafe.StringData(whole[len(key):]) == unsafe.StringData(value)
}

// members returns the collection of an entry, or nil. It must not leave the shard's lock.
func (e *Entry) members() *collection.Collection {
	if e.form != cache.FormCollection || e.extra == nil {
		return nil
	}
	c, _ := e.extra.object.(*collection.Collection)
	return c
}

// mutableBytes makes the value private, pads it with zeros to a length, and returns it.
func (e *Entry) mutableBytes(length int) []byte {
	present, whole := e.dataLen(), int(e.keyLen)+length
	if !e.Private() || whole > patchRoom(present) {
		b := make([]byte, patchRoom(whole))
		copy(b, unsafe.String(e.data, present))
		e.setData(borrow.String(b))
	}
	e.length = uint32(whole) | privateBit
	b := unsafe.Slice(e.data, whole)
	clear(b[present:])
	return b[e.keyLen:]
}

// patchRoom is room for any length. A long value gets up to an eighth more, so that a series of
// appends copies it a logarithmic number of times.
func patchRoom(length int) int {
	if length <= MaxPrivate {
		return room(length)
	}
	step := 1 << (bits.Len(uint(length)) - 4)
	return (length + step - 1) &^ (step - 1)
}
