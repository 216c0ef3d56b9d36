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
// The bytes of a key never change. Those of a value change only while privateBit is set.

// A header has the lengths of key and value together, of the key, and of the lifetime in words; then two flags.
type header = atomic.Uint32

const (
	headerSize = 4
	lengthBits = 14
	lengthMask = 1<<lengthBits - 1
	lifeShift  = 2 * lengthBits

	boxedBit = 1 << 30 // it has no lengths
	roomyBit = 1       // with boxedBit: the allocation has the patchRoom of the data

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
	data   string         // key and value; while private, in an allocation of their patchRoom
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
	if h&boxedBit != 0 {
		return e.extra.data, e.extra.keyLen
	}
	return unsafe.String((*byte)(unsafe.Add(unsafe.Pointer(e.head), keyOffset(h))), h&lengthMask), h >> lengthBits & lengthMask
}

func (e *Entry) dataLen() int {
	data, _ := e.data()
	return len(data)
}

// Key returns the key, which never changes.
func (e *Entry) Key() string {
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

// pack gives the entry a copy of key and value, and shared traits. These say whether it stores its life.
func (e *Entry) pack(key, value string, t *traits, l life) {
	words := 0
	if t.lives != nil {
		words = l.words()
	}
	h := uint32(len(key)+len(value)) | uint32(len(key))<<lengthBits | uint32(words)<<lifeShift
	unchanged := e.head != nil && e.head.Load() == h && unsafe.StringData(e.Bytes()) == unsafe.StringData(value)
	if !unchanged {
		copy(e.reserve(key, h), value)
	}
	e.traits = t
	if words > 0 {
		l.encode(e.packed()[headerSize:])
	}
}

// reserve gives the entry a private allocation for a header, its present one if possible, and returns the
// place of the value.
func (e *Entry) reserve(key string, h uint32) (value []byte) {
	h |= privateBit
	room := allocated(packedSize(h))
	var old uint32
	if e.head != nil {
		old = e.head.Load()
	}
	if old&^lengthMask != h&^lengthMask || allocated(packedSize(old)) != room {
		b := make([]byte, room)
		copy(b[keyOffset(h):], key)
		e.head = (*header)(unsafe.Pointer(&b[0]))
	}
	*(*uint32)(unsafe.Pointer(e.head)) = h // no reader runs, and an atomic store would wait for the copy
	return e.packed()[keyOffset(h)+len(key):]
}

// box gives the entry immutable bytes, and traits of its own.
func (e *Entry) box(data string, keyLen int, t traits) {
	b := &struct {
		traits traits
		extra  extra
	}{t, extra{keyLen: uint32(keyLen), data: data}}
	b.extra.head.Store(boxedBit)
	b.traits.extra = &b.extra
	e.traits, e.head = &b.traits, &b.extra.head
}

// setValue replaces the value of an entry that hides no version. whole is that of cache.Command.
func (e *Entry) setValue(value, whole string, object any, common *traitCache) {
	key := e.Key()
	packs := object == nil && len(key)+len(value) <= MaxPrivate
	switch {
	case packs && e.extra == nil:
		e.pack(key, value, e.traits, e.life())
	case packs:
		e.pack(key, value, common.get(e.plainTraits()), e.life())
	case e.extra == nil:
		e.box(joined(key, value, whole), len(key), e.plainTraits())
		e.extra.object = object
	default:
		e.head.Store(boxedBit)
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
		value := e.reserve(data[:keyLen], e.head.Load()&^lengthMask|uint32(whole))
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
	if e.Private() && whole <= patchRoom(len(data)) {
		b = unsafe.Slice(unsafe.StringData(data), whole)
	} else {
		b = make([]byte, whole, patchRoom(whole))
		borrow.Copy(b, data)
		e.head.Or(privateBit | roomyBit)
	}
	e.extra.data = borrow.String(b)
	return b[keyLen:]
}

// patchRoom gives a long value up to an eighth more, so that a series of appends copies it a logarithmic
// number of times.
func patchRoom(length int) int {
	if length <= largestClass {
		return int(allocated(length))
	}
	step := 1 << (bits.Len(uint(length)) - 4)
	return (length + step - 1) &^ (step - 1)
}
