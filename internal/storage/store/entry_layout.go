// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math/bits"
	"strings"
	"sync/atomic"
	"unsafe"

	"lateral/internal/base/borrow"
)

// An entry stores its key and value in one of two layouts.
//
// A packed entry uses a single pointer-free allocation that holds the header, up to two words for
// the TTL (entry_ttl.go), the key and the value. A boxed entry is used for a long value, a Go value or a
// hidden version. It keeps these, and its header, in an extra struct.
//
// The bytes of a value may be modified only while privateBit is set. The bytes of a key are
// overwritten only if the key has never been used outside the shard's lock; in that case the
// allocation can be reused for another entry (spares.go).
//
// The functions that may give an entry another allocation take the rootSet of its slot (roots.go).

// A header holds, from the lowest bit up: the combined length of key and value (14 bits), the
// length of the key (14 bits), the number of TTL words (2 bits), keptKeyBit and privateBit.
type header = atomic.Uint32

const (
	headerSize = 4
	lengthBits = 14
	lengthMask = 1<<lengthBits - 1
	lifeShift  = 2 * lengthBits

	// boxed marks the header of an entry whose data is in Entry.extra. It takes the place of the
	// number of TTL words, and such a header holds no lengths.
	boxed            = 3 << lifeShift
	extraCapacityBit = 1 // only if boxed: the allocation's capacity is patchCapacity(len(data))

	// keptKeyBit is set if the key may be referenced outside the shard's lock.
	keptKeyBit = 1 << 30

	// privateBit is set only while the value, whether bytes or a collection, is not referenced
	// outside the shard's lock. A write may then modify the value in place, which leaves no
	// garbage. Code that keeps a value after unlocking must call Entry.share. Code that only lends
	// a value uses package borrow.
	privateBit = 1 << 31
)

// MaxPrivate is the largest combined size of key and value that is stored in the packed layout.
// Values up to this size are copied under the shard's lock.
const MaxPrivate = 8 << 10

// extra holds the header and data of a boxed entry.
type extra struct {
	head   header
	keyLen uint32
	// data is the key followed by the value. While it is private, its allocation has patchCapacity
	// bytes.
	data string
	// separateKey is the key if data holds only the value, and nil otherwise. A long value that has been
	// copied or renamed thereby shares its memory with the source.
	separateKey *string
	object      any            // cache.Value.Held: a Go value, or a collection
	hidden      *HiddenVersion // see Record.Hidden
}

// setData stores an immutable key and value. whole is optional; see Record.Whole.
func (x *extra) setData(key, value, whole string) {
	if key != "" && isLongValueAlone(whole, value) {
		// The source may have had spare capacity, so count the most that the allocation can have.
		x.head.Store(boxed | extraCapacityBit)
		x.data, x.keyLen, x.separateKey = value, 0, new(strings.Clone(key))
		return
	}
	x.head.Store(boxed)
	x.data, x.keyLen, x.separateKey = joined(key, value, whole), uint32(len(key)), nil
}

// isLongValueAlone reports whether whole and value are the same memory, and have pages of their own.
func isLongValueAlone(whole, value string) bool {
	return len(value) > largestClass && isJoined(whole, "", value)
}

// keyOffset returns where the key begins in a packed allocation.
func keyOffset(head uint32) int { return headerSize + 8*int(head>>lifeShift&3) }

// packedSize returns how much of a packed allocation is in use.
func packedSize(head uint32) int { return keyOffset(head) + int(head&lengthMask) }

// data returns key and value in one string. keyLen is 0 if the entry has a separate key.
func (e *Entry) data() (data string, keyLen uint32) {
	h := e.head.Load()
	if h&boxed == boxed {
		return e.extra.data, e.extra.keyLen
	}
	return unsafe.String((*byte)(unsafe.Add(unsafe.Pointer(e.head), keyOffset(h))), h&lengthMask), h >> lengthBits & lengthMask
}

// dataLen returns the combined length of key and value.
func (e *Entry) dataLen() int {
	data, keyLen := e.data()
	if keyLen == 0 {
		return len(e.LentKey()) + len(data)
	}
	return len(data)
}

// Key returns the key as a string that stays valid forever. This prevents the entry's allocation
// from being reused.
func (e *Entry) Key() string {
	if e.head.Load()&keptKeyBit == 0 {
		e.head.Or(keptKeyBit)
	}
	return e.LentKey()
}

// CopyOfKey returns a copy of the key. Code that runs for most entries should prefer it to Key,
// because the copy creates less garbage than an entry whose allocation cannot be reused.
func (e *Entry) CopyOfKey() string { return strings.Clone(e.LentKey()) }

// LentKey returns the key, which is valid only under the shard's lock, and until the entry is changed or removed.
func (e *Entry) LentKey() string {
	data, keyLen := e.data()
	if keyLen == 0 && e.head.Load()&boxed == boxed && e.extra.separateKey != nil {
		return *e.extra.separateKey
	}
	return data[:keyLen]
}

// Bytes returns the value's bytes, which are valid only under the shard's lock.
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

// pack copies key and value into a single allocation (the packed layout), and sets the entry's
// traits to t. If t.ttlAttrs is set, the TTL l is stored in that allocation too. free supplies
// recycled allocations, and may be nil.
func (e *Entry) pack(key, value string, t *traits, l entryTTL, free *spares, roots *rootSet) {
	words := 0
	if t.ttlAttrs != nil {
		words = l.words()
	}
	h := uint32(len(key)+len(value)) | uint32(len(key))<<lengthBits | uint32(words)<<lifeShift
	unchanged := e.head != nil && e.head.Load()&^keptKeyBit == h && unsafe.StringData(e.Bytes()) == unsafe.StringData(value)
	if !unchanged {
		copy(e.reserve(key, h, free, roots), value)
	}
	e.traits = t
	if words > 0 {
		l.encode(e.packed()[headerSize:])
	}
}

// repack stores a new value and traits in the packed layout, keeping the key. If the entry moves to
// a new allocation while the cache is evicting, the old allocation is offered for reuse.
func (e *Entry) repack(value string, t *traits, l entryTTL, b *Budget, roots *rootSet) {
	old, head := e.unshared(), e.head
	e.pack(e.LentKey(), value, t, l, &b.spares, roots)
	if old == nil || e.head == head {
		return
	}
	// Release the memory even if it is not reused, so that tests catch callers that still read it.
	borrow.Release(old)
	if b.spares.inUse() {
		b.spares.put(old, b.sparesCapacity())
	}
}

// reserve gives the entry a writable allocation with header h, and returns the part that holds the
// value. The current allocation is reused if no reader has kept its value, and it has the same
// layout and size class.
func (e *Entry) reserve(key string, h uint32, from *spares, roots *rootSet) (value []byte) {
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
		e.setHead((*header)(unsafe.Pointer(&b[0])), room, roots)
	}
	// A plain store is safe, because the shard's write lock excludes readers. An atomic store would
	// stall until the bytes copied above had been written out.
	*(*uint32)(unsafe.Pointer(e.head)) = h
	return e.packed()[keyOffset(h)+len(key):]
}

// unshared returns the entry's whole allocation if the entry is packed and nothing else can refer
// to the allocation. Otherwise it returns nil.
func (e *Entry) unshared() []byte {
	h := e.head.Load()
	if e.extra != nil || h&(privateBit|keptKeyBit) != privateBit {
		return nil
	}
	return unsafe.Slice((*byte)(unsafe.Pointer(e.head)), allocated(packedSize(h)))
}

// box makes the entry keep its key and value in a separate extra struct (the boxed layout).
// whole is optional; see Record.Whole. The entry gets its own copy of the traits t.
func (e *Entry) box(key, value, whole string, t traits, roots *rootSet) {
	b := &struct {
		traits traits
		extra  extra
	}{traits: t}
	b.extra.setData(key, value, whole)
	b.traits.extra = &b.extra
	e.traits = &b.traits
	e.setHead(&b.extra.head, boxWeight, roots)
}

// setValue replaces the entry's value, choosing the layout by its size. The entry must not have a
// HiddenVersion. whole is optional: it holds the key followed by the value in one string, which the
// entry may keep instead of making a copy.
func (e *Entry) setValue(value, whole string, object any, t *Table, roots *rootSet) {
	key := e.LentKey()
	packs := object == nil && len(key)+len(value) <= MaxPrivate
	switch {
	case packs && e.extra == nil:
		e.repack(value, e.traits, e.ttl(), t.budget, roots)
	case packs:
		e.repack(value, t.traits.get(e.plainTraits()), e.ttl(), t.budget, roots)
	case e.extra == nil:
		e.box(key, value, whole, e.plainTraits(), roots)
		e.extra.object = object
	default:
		e.extra.setData(key, value, whole)
		e.extra.object = object
	}
}

// joined returns key followed by value in one string, reusing whole if possible. The key is copied
// even if the value is empty, because the key may be a substring of a large buffer that it would
// keep alive.
func joined(key, value, whole string) string {
	switch {
	case value == "":
		return strings.Clone(key)
	case isJoined(whole, key, value):
		return whole
	case key == "": // concatenation would return value without copying it
		return strings.Clone(value)
	}
	return borrow.Join(key, value)
}

// isJoined reports whether whole consists of key followed by value, with value pointing into
// whole's memory.
func isJoined(whole, key, value string) bool {
	if len(whole) != len(key)+len(value) || whole[:len(key)] != key {
		return false
	}
	return unsafe.StringData(whole[len(key):]) == unsafe.StringData(value)
}

// mutableBytes pads the value with zeros to length bytes, and returns it for modification. It first
// copies the value if a reader may still hold it.
func (e *Entry) mutableBytes(length int, roots *rootSet) []byte {
	data, keyLen := e.data()
	whole := int(keyLen) + length
	if e.extra == nil && whole <= MaxPrivate {
		// The value stays packed. If reserve moved the entry, carry the TTL, key and value over.
		old := e.packed()
		value := e.reserve(data[:keyLen], e.head.Load()&^lengthMask|uint32(whole), nil, roots)
		if next := e.packed(); &next[0] != &old[0] {
			copy(next[headerSize:], old[headerSize:])
		}
		clear(value[len(data)-int(keyLen):])
		return value
	}
	if e.extra == nil {
		e.box(data[:keyLen], data[keyLen:], data, e.plainTraits(), roots)
	}
	var b []byte
	// Grow within the spare capacity if no reader has kept the value. Otherwise copy it.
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

// patchCapacity returns the capacity to allocate for length bytes that may be appended to. Long
// values get up to an eighth extra, so that a series of appends copies them only a logarithmic
// number of times.
func patchCapacity(length int) int {
	if length <= largestClass {
		return int(allocated(length))
	}
	step := 1 << (bits.Len(uint(length)) - 4)
	return (length + step - 1) &^ (step - 1)
}
