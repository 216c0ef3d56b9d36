// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"lateral/cache"
	"lateral/internal/borrow"
)

// An entry is an element as memory holds it, in 48 bytes. It is written under the write lock of its
// shard, but for the two fields that readers write atomically under the read lock.
type entry struct {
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
	state    cache.State // or evictedMarker; table.recount precedes a change
	form     cache.Form
	shared   bool // see record.shared
	mark     bool // byMRU: read since it was put; else record.shortensLife
}

// privateBit says that the value, bytes or a collection, has not left the shard's lock. A write
// may then change it in place, and leaves no garbage. Code that takes a value out of the lock must
// call share; code that only lends it uses package borrow.
const privateBit = 1 << 31

// maxPrivate is the size up to which a put copies bytes under the shard's lock.
const maxPrivate = 8 << 10

// tickBits order accesses within one millisecond.
const tickBits = 16

func isLive(s cache.State) bool { return s == cache.Live }

func (e *entry) key() string   { return unsafe.String(e.data, e.keyLen) }
func (e *entry) bytes() string { return unsafe.String(e.data, e.dataLen())[e.keyLen:] }
func (e *entry) dataLen() int  { return int(atomic.LoadUint32(&e.length) &^ privateBit) }
func (e *entry) private() bool { return atomic.LoadUint32(&e.length)&privateBit != 0 }
func (e *entry) free() bool    { return e.traits == nil }

func (e *entry) stamp() cache.Stamp { return cache.Stamp{Time: e.time, Node: e.writer} }

// setData makes the entry hold immutable bytes.
func (e *entry) setData(whole string) {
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
func (e *entry) setValue(value, whole string) {
	length := int(e.keyLen) + len(value)
	switch {
	case e.private() && length <= maxPrivate && room(length) == room(e.dataLen()):
		copy(unsafe.Slice(e.data, length)[e.keyLen:], value)
	case whole != "" || length > maxPrivate:
		e.setData(joined(e.key(), value, whole))
		return
	default:
		e.setData(privateCopy(e.key(), value))
	}
	e.length = uint32(length) | privateBit
}

// share makes the value immutable, for use outside the shard's lock, and returns the Go value.
func (e *entry) share() any {
	if e.private() {
		atomic.AndUint32(&e.length, ^uint32(privateBit))
	}
	if e.extra == nil {
		return nil
	}
	return e.extra.object
}

// hidden returns the version that the entry hides, or nil.
func (e *entry) hidden() *hiddenVersion {
	if e.extra == nil {
		return nil
	}
	return e.extra.hidden
}

// orderStamp is that of record.
func (e *entry) orderStamp() cache.Stamp {
	if hidden := e.hidden(); hidden != nil {
		return hidden.stamp
	}
	return e.stamp()
}

func (e *entry) lastAccess() int64 { return int64(atomic.LoadUint64(&e.accessed) >> tickBits) }

func (e *entry) expired(now int64) bool {
	return e.attr.Expired(e.stamp().UnixMilli(), e.lastAccess(), now)
}

// load fills in an element, and shares its value. Returning one would copy its 96 bytes at every
// level of the call.
func (e *entry) load(el *cache.Element) {
	el.Key = e.key()
	el.Value.Bytes = e.bytes()
	el.Value.Held = e.share()
	el.Value.Form = e.form
	el.Attr = e.attr
	el.Stamp = e.stamp()
	el.Accessed = e.lastAccess()
	el.State = e.state
}

// record returns a copy that stays valid outside the lock.
func (e *entry) record() (rec record) {
	e.loadRecord(&rec)
	return rec
}

func (e *entry) loadRecord(rec *record) {
	e.load(&rec.Element)
	rec.shared = e.shared
	rec.hidden = e.hidden()
	rec.shortensLife = e.mark
}

// size counts the bytes of key and value.
func (e *entry) size() int64 {
	if e.form != cache.FormCollection || e.extra == nil {
		return int64(e.dataLen())
	}
	v := cache.Value{Bytes: e.bytes(), Held: e.extra.object, Form: e.form}
	return int64(int(e.keyLen) + v.Size())
}

// fill makes the entry hold rec, except for its access and rank.
func (e *entry) fill(rec *record, common *traitCache) {
	e.setData(joined(rec.Key, rec.Value.Bytes, rec.whole))
	e.traits = common.get(rec.Attr, rec.Stamp.Node, extra{rec.Value.Held, rec.hidden})
	e.keyLen, e.form = uint32(len(rec.Key)), rec.Value.Form
	e.time, e.state = rec.Stamp.Time, rec.State
	e.shared, e.mark = rec.shared, rec.shortensLife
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
