// SPDX-License-Identifier: Apache-2.0

package script

import (
	"hash/maphash"
	"math/bits"
	"slices"
)

// A table is a Lua table. Its array part holds the keys from 1 to arraySize. Its hash part keeps
// the other keys in insertion order, so that pairs and the encoders give the same order on every
// host.
//
// The parts are sized by the rules of Lua 5.1, because the length of a table with holes depends on
// these sizes.
type table struct {
	object
	meta *table
	// journal is nil unless the table is part of a library's variables.
	journal *journal

	// array is the array part. It may be shorter than arraySize, and the missing slots are nil.
	array paged[value]
	// entries is the hash part, with at most hashSize entries. A removed entry keeps its key, so
	// that a traversal can continue from it.
	entries paged[entry]
	// index is a hash table with linear probing, which holds positions in entries plus 1. It is
	// empty if hashSize is at most linearEntries.
	index []int32

	arraySize int32
	hashSize  int32 // 0 or a power of two
}

type entry struct{ key, value value }

// linearEntries is the size of a hash part up to which comparing all keys is faster than hashing one.
const linearEntries = 8

// arrayBits limits the array part to 2^arrayBits slots, as in Lua.
const arrayBits = 26

var hashSeed = maphash.MakeSeed()

func hashOf(key value) uint64 {
	switch {
	case key.isString():
		return maphash.String(hashSeed, key.s)
	case key.isNumber():
		return maphash.Comparable(hashSeed, key.n)
	}
	return maphash.Comparable(hashSeed, key.ref)
}

// arrayKey returns key as an int if it is an integer that an array part could hold, and 0
// otherwise.
func arrayKey(key value) int {
	if key.n >= 1 && key.n <= 1<<arrayBits && key.n == float64(int(key.n)) {
		return int(key.n)
	}
	return 0
}

// init prepares an empty table, with the given sizes for its array part and its hash part.
func (t *table) init(items, entries int) *table {
	t.object = object{kind: tableKind, table: t}
	t.arraySize = int32(items)
	t.array.reserve(items)
	if entries > 0 {
		t.sizeHash(entries)
	}
	return t
}

// find returns the position of a key in entries, or -1.
func (t *table) find(key value) int {
	if len(t.index) > 0 {
		return t.probe(key, hashOf(key))
	}
	for i := range t.entries.head {
		if t.entries.head[i].key == key {
			return i
		}
	}
	return -1
}

// probe looks key up in the hash index, which must not be empty. It returns the key's position in
// entries, or -1.
func (t *table) probe(key value, hash uint64) int {
	for mask := uint64(len(t.index) - 1); ; hash++ {
		i := int(t.index[hash&mask]) - 1
		if i < 0 || t.entries.at(i).key == key {
			return i
		}
	}
}

func (t *table) valueAt(position int) value {
	if position < 0 {
		return value{}
	}
	return t.entries.at(position).value
}

// get returns t[key], ignoring metamethods. item, field and hashedField also ignore metamethods.
func (t *table) get(key value) value {
	if i := arrayKey(key); i > 0 {
		return t.item(i)
	}
	return t.valueAt(t.find(key))
}

func (t *table) item(i int) value {
	if uint(i-1) < uint(t.array.len()) {
		return *t.array.at(i - 1)
	}
	return t.valueAt(t.find(number(i)))
}

func (t *table) field(name string) value { return t.valueAt(t.find(str(name))) }

func (t *table) hashedField(name string, hash uint64) value {
	if len(t.index) == 0 {
		return t.field(name)
	}
	return t.valueAt(t.probe(str(name), hash))
}

func (t *table) setField(name string, v value) { t.set(str(name), v) }

func (t *table) setItem(i int, v value) {
	if i < 1 || i > int(t.arraySize) {
		t.setEntry(number(i), v)
		return
	}
	t.beforeWrite(number(i))
	t.putInArray(i, v)
}

// putInArray stores item i, which must belong to the array part.
func (t *table) putInArray(i int, v value) {
	if i <= t.array.len() {
		*t.array.at(i - 1) = v
		return
	}
	for t.array.len() < i-1 {
		t.array.add(value{})
	}
	t.array.add(v)
}

// set performs t[key] = v, ignoring metamethods. The key must not be nil or NaN.
func (t *table) set(key, v value) {
	if i := arrayKey(key); i > 0 {
		t.setItem(i, v)
	} else {
		t.setEntry(key, v)
	}
}

func (t *table) setEntry(key, v value) {
	t.beforeWrite(key)
	switch i := t.find(key); {
	case i >= 0:
		t.entries.at(i).value = v
	case v.isNil():
	case t.entries.len() == int(t.hashSize):
		t.rehash(key)
		t.set(key, v)
	default:
		t.entries.add(entry{key, v})
		t.addToIndex(t.entries.len() - 1)
	}
}

func (t *table) addToIndex(position int) {
	if len(t.index) == 0 {
		return
	}
	hash, mask := hashOf(t.entries.at(position).key), uint64(len(t.index)-1)
	for t.index[hash&mask] != 0 {
		hash++
	}
	t.index[hash&mask] = int32(position + 1)
}

// rehash resizes both parts of a table whose hash part is full, so that key can be added.
func (t *table) rehash(key value) {
	t.dropRemoved()
	spare := 0
	// If dropRemoved freed any entries, the script is both adding and removing keys. Leave spare
	// entries, so that the next few additions do not each cause another rehash.
	if t.entries.len() < int(t.hashSize) {
		spare = t.entries.len()/2 + t.array.len()/64
	}
	size := t.bestArraySize(key)
	// A pairs loop may have just set its current array slot to nil. Do not shrink the array part
	// below that slot, because next must still find it to continue the loop.
	if visited := -int(t.cursor); visited > size && !t.hasSlot(visited) {
		size = max(size, int(t.arraySize))
	}
	t.sizeArray(size)
	if !t.inArray(key) {
		spare++
	}
	t.sizeHash(t.entries.len() + spare)
}

// growth estimates how many bytes would be allocated at once if storing key made the table rehash.
// It returns 0 if no rehash is needed.
func (t *table) growth(key value) int {
	if t.entries.len() < int(t.hashSize) || t.inArray(key) || t.find(key) >= 0 {
		return 0
	}
	// the size of the hash index per existing entry, once the index has doubled
	const indexBytes = 16
	moved := min(max(t.bestArraySize(key)-t.array.len(), 0), 2*t.entries.len())
	return indexBytes*t.entries.len() + slotSize*moved
}

// dropRemoved compacts the hash part by dropping removed entries. It keeps the entry that next last
// returned, so that a pairs loop can remove its current key, add another key, and still continue.
// Lua 5.1 leaves that undefined; whether it works there depends on the hashes of the keys.
func (t *table) dropRemoved() {
	kept, visited := 0, int(t.cursor)-1
	t.cursor = min(t.cursor, 0)
	for i := range t.entries.len() {
		e := t.entries.at(i)
		if i == visited && !t.inArray(e.key) {
			t.cursor = int32(kept + 1)
		} else if e.value.isNil() {
			continue
		}
		*t.entries.at(kept) = *e
		kept++
	}
	t.entries.truncate(kept)
}

func (t *table) inArray(key value) bool {
	i := arrayKey(key)
	return i > 0 && i <= int(t.arraySize)
}

// bestArraySize returns the largest power of two for which more than half of the array slots would
// be in use after newKey is added. It returns 0 if there is no such size.
func (t *table) bestArraySize(newKey value) (size int) {
	var byPower [arrayBits + 1]int32 // byPower[p] counts the keys that first fit in an array of size 2^p
	total := 0
	count := func(key int) {
		if key > 0 {
			byPower[bits.Len(uint(key-1))]++
			total++
		}
	}
	count(arrayKey(newKey))
	for i := range t.array.len() {
		if !t.array.at(i).isNil() {
			count(i + 1)
		}
	}
	for i := range t.entries.len() {
		if e := t.entries.at(i); !e.value.isNil() {
			count(arrayKey(e.key))
		}
	}
	// Try each size for which the keys could still fill more than half of the slots.
	used := 0
	for power := 0; 1<<power < 2*total; power++ {
		used += int(byPower[power])
		if 2*used > 1<<power {
			size = 1 << power
		}
	}
	return size
}

// sizeArray resizes the array part, and moves values between the two parts as needed. The hash
// index is invalid until sizeHash is called.
func (t *table) sizeArray(size int) {
	if size == int(t.arraySize) {
		return
	}
	t.arraySize = int32(size)
	// Move the entries that fit the new size into the array part.
	for i := range t.entries.len() {
		e := t.entries.at(i)
		if key := arrayKey(e.key); key > 0 && key <= size {
			t.putInArray(key, e.value)
			e.value = value{}
		}
	}
	t.dropRemoved()
	if size >= t.array.len() {
		return
	}
	// The array part shrinks, so move its remaining values into the hash part.
	for i := size; i < t.array.len(); i++ {
		if v := *t.array.at(i); !v.isNil() {
			t.entries.add(entry{number(i + 1), v})
		}
	}
	t.array.truncate(size)
	t.array.head = slices.Clone(t.array.head)
}

// sizeHash sizes the hash part for the given number of entries, and rebuilds the hash index.
func (t *table) sizeHash(entries int) {
	t.hashSize, t.index = 0, t.index[:0]
	if entries > 0 {
		t.hashSize = 1 << bits.Len(uint(entries-1))
	}
	if t.hashSize <= linearEntries {
		t.entries.reserve(entries)
		return
	}
	t.index = slices.Grow(t.index, 2*int(t.hashSize))[:2*int(t.hashSize)]
	clear(t.index)
	for i := range t.entries.len() {
		t.addToIndex(i)
	}
}

// setItems stores a batch of a table constructor's positional items, starting at index offset+1. It
// grows the array part to hold all of them.
func (t *table) setItems(offset int, items []value) {
	if last := offset + len(items); last > int(t.arraySize) {
		t.array.reserve(last)
		t.sizeArray(last)
		t.sizeHash(int(t.hashSize))
	}
	for i, v := range items {
		t.setItem(offset+i+1, v)
	}
}

// length implements #t. It returns a border: an index n such that t[n+1] is nil, and t[n] is not
// nil unless n is 0.
func (t *table) length() int {
	present, absent := 0, int(t.arraySize)
	if t.arraySize == 0 || t.hasSlot(int(t.arraySize)) {
		return t.lengthInHash()
	}
	for absent-present > 1 {
		if middle := (present + absent) / 2; t.hasSlot(middle) {
			present = middle
		} else {
			absent = middle
		}
	}
	return present
}

func (t *table) hasSlot(i int) bool { return i <= t.array.len() && !t.array.at(i-1).isNil() }

// lengthInHash finds a border beyond the array part. It doubles the index until it finds a nil, and
// then does a binary search.
func (t *table) lengthInHash() int {
	const farthest = 1 << 30
	present, absent := int(t.arraySize), int(t.arraySize)+1
	for t.entries.len() > 0 && absent < farthest && !t.item(absent).isNil() {
		present = absent
		absent *= 2
	}
	for absent-present > 1 {
		if middle := present + (absent-present)/2; t.item(middle).isNil() {
			absent = middle
		} else {
			present = middle
		}
	}
	return present
}

// next returns the entry that follows key, or the first entry if key is nil. At the end of the
// table, the entry's key is nil. validKey is false if key is not in the table.
func (t *table) next(key value) (_ entry, validKey bool) {
	slot, position := arrayKey(key), 0
	if !key.isNil() && !t.inArray(key) {
		slot, position = t.array.len(), t.find(key)+1
		if position == 0 {
			return entry{}, false
		}
	}
	for ; slot < t.array.len(); slot++ {
		if !t.array.at(slot).isNil() {
			t.cursor = -int32(slot + 1)
			return entry{number(slot + 1), *t.array.at(slot)}, true
		}
	}
	for ; position < t.entries.len(); position++ {
		if !t.entries.at(position).value.isNil() {
			t.cursor = int32(position + 1)
			return *t.entries.at(position), true
		}
	}
	t.cursor = 0
	return entry{}, true
}

// all iterates over the table in the same order as next. The table must not change during the
// iteration.
func (t *table) all(yield func(key, v value) bool) {
	for i := range t.array.len() {
		if v := *t.array.at(i); !v.isNil() && !yield(number(i+1), v) {
			return
		}
	}
	for i := range t.entries.len() {
		if e := t.entries.at(i); !e.value.isNil() && !yield(e.key, e.value) {
			return
		}
	}
}
