// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"strings"
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/borrow"
)

// Key and value of an entry have one of two layouts.
//
// A packed entry has one allocation without pointers: the header, up to two words of its lifetime (life.go),
// the key and the value. A boxed entry has a long value, a Go value or a hidden version. Its header and
// all of these are in an extra.
//
// The bytes of a value change only while privateBit is set. Those of a key change only if it has never left the
// shard's lock: an allocation that its entry leaves then serves another (spares.go).

// A header has the lengths of key and value together, of the key, and of the lifetime in words; then two flags.
type header = atomic.Uint32

const (
	headerSize = 4
	lengthBits = 14
	lengthMask = 1<<lengthBits - 1
	lifeShift  = 2 * lengthBits

	boxed            = 3 << lifeShift // in place of a number of words; it has no lengths
	extraCapacityBit = 1              // if boxed: the allocation has the patchCapacity of the data

	// keptKeyBit says that the key may be in use outside the shard's lock.
	keptKeyBit = 1 << 30

	// privateBit says that the value, bytes or a collection, has not left the shard's lock. A write
	// may then change it in place, and leaves no garbage. Code that takes a value out of the lock must
	// call share; code that only lends it uses package borrow.
	privateBit = 1 << 31
)

// MaxPrivate is the size of key and value up to which they are packed, and copied under the shard's lock.
const MaxPrivate = 8 << 10

// extra has what a packed entry does not need.
type extra struct {
	head   header
	keyLen uint32
	data   string         // key and value; while private, in an allocation of their patchCapacity
	object any            // cache.Value.Held: a Go value, or a collection
	hidden *HiddenVersion // see Record.Hidden
}

// keyOffset returns where the key begins in a packed allocation.
func keyOffset(head uint32) int { return headerSize + 8*int(head>>lifeShift&3) }

// packedSize returns how much of a packed allocation is in use.
func packedSize(head uint32) int { return keyOffset(head) + int(head&lengthMask) }

// data returns key and value in one string.
func (e *Entry) data() (data string, keyLen uint32) {
	h := e.head.Load()
	if h&boxed == boxed {
		return e.extra.data, e.extra.keyLen
	}
	return unsafe.String((*byte)(unsafe.Add(unsafe.Pointer(e.head), keyOffset(h))), h&lengthMask), h >> lengthBits & lengthMask
}

func (e *Entry) dataLen() int {
	data, _ := e.data()
	return len(data)
}

// Key returns the key, which stays valid for good. That keeps its memory from being reused.
func (e *Entry) Key() string {
	if e.head.Load()&keptKeyBit == 0 {
		e.head.Or(keptKeyBit)
	}
	return e.LentKey()
}

// CopyOfKey is Key for a path that most entries take. A key is less garbage than its entry would be.
func (e *Entry) CopyOfKey() string { return strings.Clone(e.LentKey()) }

// LentKey returns the key, which is valid only under the shard's lock, and until the entry is changed or removed.
func (e *Entry) LentKey() string {
	data, keyLen := e.data()
	return data[:keyLen]
}

// Bytes returns those of the value. They are valid only under the shard's lock.
func (e *Entry) Bytes() string {
	data, keyLen := e.data()
	return data[keyLen:]
}

// Private reports whether the value can be changed without a copy.
func (e *Entry) Private() bool { return e.head.Load()&privateBit != 0 }

// packed returns the allocation of a packed entry.
func (e *Entry) packed() []byte {
	return unsafe.Slice((*byte)(unsafe.Pointer(e.head)), packedSize(e.head.Load()))
}

// pack gives the entry a copy of key and value, and shared traits. These say whether it stores its life. from may be nil.
func (e *Entry) pack(key, value string, t *traits, l entryTTL, from *spares) {
	words := 0
	if t.ttlAttrs != nil {
		words = l.words()
	}
	h := uint32(len(key)+len(value)) | uint32(len(key))<<lengthBits | uint32(words)<<lifeShift
	unchanged := e.head != nil && e.head.Load()&^keptKeyBit == h && unsafe.StringData(e.Bytes()) == unsafe.StringData(value)
	if !unchanged {
		copy(e.reserve(key, h, from), value)
	}
	e.traits = t
	if words > 0 {
		l.encode(e.packed()[headerSize:])
	}
}

// repack is pack for an entry that keeps its key. If that takes another allocation, a full cache reuses the old one.
func (e *Entry) repack(value string, t *traits, l entryTTL, b *Budget) {
	old, head := e.unshared(), e.head
	e.pack(e.LentKey(), value, t, l, &b.spares)
	if old == nil || e.head == head {
		return
	}
	borrow.Release(old) // also without reuse, so that tests find a caller that still reads it
	if b.spares.inUse() {
		b.spares.put(old, b.sparesCapacity())
	}
}

// reserve gives the entry a private allocation for a header, its present one if possible, and returns the
// place of the value.
func (e *Entry) reserve(key string, h uint32, from *spares) (value []byte) {
	h = h&^keptKeyBit | privateBit
	room := allocated(packedSize(h))
	var old uint32
	if e.head != nil {
		old = e.head.Load()
	}
	if old&^(lengthMask|keptKeyBit) == h&^lengthMask && allocated(packedSize(old)) == room {
		h |= old & keptKeyBit
	} else {
		b := from.take(room)
		copy(b[keyOffset(h):], key)
		e.head = (*header)(unsafe.Pointer(&b[0]))
	}
	*(*uint32)(unsafe.Pointer(e.head)) = h // no reader runs, and an atomic store would wait for the copy
	return e.packed()[keyOffset(h)+len(key):]
}

// unshared returns the whole allocation of a packed entry if nothing else can refer to it, and else nil.
func (e *Entry) unshared() []byte {
	h := e.head.Load()
	if e.extra != nil || h&(privateBit|keptKeyBit) != privateBit {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(e.head)), allocated(packedSize(h)))
}

// box gives the entry immutable bytes, and traits of its own.
func (e *Entry) box(data string, keyLen int, t traits) {
	b := &struct {
		traits traits
		extra  extra
	}{t, extra{keyLen: uint32(keyLen), data: data}}
	b.extra.head.Store(boxed)
	b.traits.extra = &b.extra
	e.traits, e.head = &b.traits, &b.extra.head
}

// setValue replaces the value of an entry that hides no version. whole is that of cache.Command.
func (e *Entry) setValue(value, whole string, object any, t *Table) {
	key := e.LentKey()
	packs := object == nil && len(key)+len(value) <= MaxPrivate
	switch {
	case packs && e.extra == nil:
		e.repack(value, e.traits, e.ttl(), t.budget)
	case packs:
		e.repack(value, t.traits.get(e.plainTraits()), e.ttl(), t.budget)
	case e.extra == nil:
		e.box(joined(key, value, whole), len(key), e.plainTraits())
		e.extra.object = object
	default:
		e.head.Store(boxed)
		e.extra.data, e.extra.object = joined(key, value, whole), object
	}
}

// joined returns key and value in one string. A key alone is copied, too: it may be a part of
// something large that it would keep alive.
func joined(key, value, whole string) string {
	switch {
	case value == "":
		return strings.Clone(key)
	case isJoined(whole, key, value):
		return whole
	case key == "": // + would return the value itself
		return strings.Clone(value)
	}
	return borrow.Join(key, value)
}

// isJoined reports whether whole is the key and then the very memory of the value.
func isJoined(whole, key, value string) bool {
	if len(whole) != len(key)+len(value) || whole[:len(key)] != key {
		return false
	}
	return unsafe.StringData(whole[len(key):]) == unsafe.StringData(value)
}

// mutableBytes makes the value private, pads it with zeros to a length, and returns it.
func (e *Entry) mutableBytes(length int) []byte {
	data, keyLen := e.data()
	whole := int(keyLen) + length
	if e.extra == nil && whole <= MaxPrivate {
		old := e.packed()
		value := e.reserve(data[:keyLen], e.head.Load()&^lengthMask|uint32(whole), nil)
		if next := e.packed(); &next[0] != &old[0] {
			copy(next[headerSize:], old[headerSize:])
		}
		clear(value[len(data)-int(keyLen):])
		return value
	}
	if e.extra == nil {
		e.box(data, int(keyLen), e.plainTraits())
	}
	var b []byte
	if e.Private() && whole <= patchCapacity(len(data)) {
		b = unsafe.Slice(unsafe.StringData(data), whole)
	} else {
		b = make([]byte, whole, patchCapacity(whole))
		borrow.Copy(b, data)
		e.head.Or(privateBit | extraCapacityBit)
	}
	e.extra.data = borrow.String(b)
	return b[keyLen:]
}

// patchCapacity gives a long value up to an eighth more, so that a series of appends copies it a logarithmic
// number of times.
func patchCapacity(length int) int {
	if length <= largestClass {
		return int(allocated(length))
	}
	step := 1 << (bits.Len(uint(length)) - 4)
	return (length + step - 1) &^ (step - 1)
}
