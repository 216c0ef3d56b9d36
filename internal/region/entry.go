// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"
	"sync/atomic"
	"unsafe"

	"lateral/cache"
)

// An entry is an element as memory holds it, in 48 bytes. Key and value share one allocation.
type entry struct {
	data     *byte  // the key, then the bytes of the value; a string would take four bytes more
	*traits         // nil in a free slot
	time     uint64 // of its stamp
	accessed uint64 // ms << tickBits, and bits of the policy; readers write it atomically
	length   uint32 // of data, and privateBit, which readers clear atomically
	keyLen   uint32
	hash     uint32
	state    cache.State
	form     cache.Form
	shared   bool // see held.shared
	mark     bool // byMRU: read since it was put; else see held.covers
}

// privateBit says that the value, bytes or a collection, has not left the shard's lock. A write
// may then change it in place, and leaves no garbage.
const privateBit = 1 << 31

// maxPrivate is the size up to which bytes are copied under the shard's lock.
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
	b := append(append(make([]byte, 0, room(len(key)+len(value))), key...), value...)
	return unsafe.String(unsafe.SliceData(b), len(b))
}

// setValue copies bytes into an entry that is no collection. whole is that of cache.Command.
func (e *entry) setValue(value, whole string) {
	length := int(e.keyLen) + len(value)
	switch {
	case e.private() && room(length) == room(e.dataLen()):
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
	return e.extra.held
}

// under returns the version that the entry hides, or nil.
func (e *entry) under() *aside {
	if e.extra == nil {
		return nil
	}
	return e.extra.under
}

func (e *entry) place() cache.Stamp {
	if u := e.under(); u != nil {
		return u.stamp
	}
	return e.stamp()
}

func (e *entry) lastAccess() int64 { return int64(atomic.LoadUint64(&e.accessed) >> tickBits) }

func (e *entry) expired(now int64) bool {
	return e.attr.Expired(e.stamp().UnixMilli(), e.lastAccess(), now)
}

// load fills in an element. Returning one would copy its 96 bytes at every level of the call.
func (e *entry) load(el *cache.Element) {
	el.Key, el.Value.Bytes, el.Value.Held, el.Value.Form = e.key(), e.bytes(), e.share(), e.form
	el.Attr, el.Stamp, el.Accessed, el.State = e.attr, e.stamp(), e.lastAccess(), e.state
}

func (e *entry) version() (h held) {
	e.load(&h.Element)
	h.shared, h.under, h.covers = e.shared, e.under(), e.mark
	return h
}

// size counts the bytes of key and value.
func (e *entry) size() int64 {
	if e.form != cache.FormCollection || e.extra == nil {
		return int64(e.dataLen())
	}
	v := cache.Value{Bytes: e.bytes(), Held: e.extra.held, Form: e.form}
	return int64(int(e.keyLen) + v.Size())
}

// fill makes the entry hold h, except for its access and rank.
func (e *entry) fill(h *held, common *traitCache) {
	e.setData(joined(h.Key, h.Value.Bytes, h.whole))
	e.traits = common.get(h.Attr, h.Stamp.Node, extra{h.Value.Held, h.under})
	e.keyLen, e.form = uint32(len(h.Key)), h.Value.Form
	e.time, e.state, e.shared, e.mark = h.Stamp.Time, h.State, h.shared, h.covers
}

// joined returns key and value in one string. A key alone is copied, too: it may be a part of
// something large that it would keep alive.
func joined(key, value, whole string) string {
	switch {
	case value == "":
		return strings.Clone(key)
	case len(whole) == len(key)+len(value) && whole[:len(key)] == key && unsafe.StringData(whole[len(key):]) == unsafe.StringData(value):
		return whole
	}
	return key + value
}
