// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"math"
	"runtime"
	"slices"
)

// The bounds of a leaf. One that is searched at random is read from its beginning, and so has half of
// them, unless it is the whole tree.
const (
	maxLeafMembers = 128
	maxLeafBytes   = 8 << 10
)

// A recordPos is the place of a record in a leaf.
type recordPos struct{ offset, index int }

// unknownOffset is node.last until the next write at the end.
const unknownOffset = -1

// offsets has those of all records of a leaf, which may be one over its bound, and their end.
type offsets [maxLeafMembers + 2]int32

func (n *treeNode) fillOffsets(all *offsets) {
	at := 0
	for i := range n.size {
		at = n.nextOffset(at)
		all[i+1] = int32(at)
	}
}

// spotOf returns the place of an index from 0 to n.size.
func (n *treeNode) spotOf(index int) recordPos {
	if index == n.size-1 && n.last != unknownOffset {
		return recordPos{int(n.last), index}
	}
	at := 0
	for range index {
		at = n.nextOffset(at)
	}
	return recordPos{at, index}
}

// findLast renews n.last, so that the next pop walks the leaf once and not for each step.
func (n *treeNode) findLast() {
	n.last = unknownOffset
	if n.size > 0 {
		n.last = int32(n.spotOf(n.size - 1).offset)
	}
}

// seek returns where a member is, or belongs.
func (n *treeNode) seek(o sortOrder, key uint64, name string) (at recordPos, found bool) {
	if o == byScore {
		return n.seekScore(key, name)
	}
	if o != byHash && n.size > 0 { // queues and time series are used at their ends
		if c := n.compareAt(o, 0, key, name); c >= 0 {
			return recordPos{}, c == 0
		}
	}
	if o != byHash && n.size > 0 && n.last != unknownOffset {
		last := n.spotOf(n.size - 1)
		switch c := n.compareAt(o, last.offset, key, name); {
		case c < 0:
			return recordPos{len(n.data), n.size}, false
		case c == 0:
			return last, true
		}
	}
	var all offsets
	n.fillOffsets(&all)
	low, high := 0, n.size
	for low < high {
		i := (low + high) / 2
		switch c := n.compareAt(o, int(all[i]), key, name); {
		case c < 0:
			low = i + 1
		case c > 0:
			high = i
		default:
			return recordPos{int(all[i]), i}, true
		}
	}
	return recordPos{int(all[low]), low}, false
}

// seekScore is seek in one pass, since a score is cheaper to read than the offsets that a binary search needs.
func (n *treeNode) seekScore(key uint64, name string) (at recordPos, found bool) {
	for data := view(n.data); at.offset < len(data); at.index++ {
		size, body := uvarint(data, at.offset)
		head, text := uvarint(data, body)
		next := body + int(size)
		if head&1 != 0 || prefixAt(data, text+int(head>>1), next) >= key {
			if c := n.compareAt(byScore, at.offset, key, name); c >= 0 {
				return at, c == 0
			}
		}
		at.offset = next
	}
	return at, false
}

// prefixAt is the prefix of data[from:to], in one load.
func prefixAt(data string, from, to int) uint64 {
	return prefix(data[from:]) &^ (math.MaxUint64 >> (8 * uint(to-from)))
}

// scan finds a name that is not numbered without the help of the order. The spot of a missing one is the end.
func (n *treeNode) scan(name string, r *leafRecord) (at recordPos, found bool) {
	for data := view(n.data); at.offset < len(data); at.index++ {
		size, body := uvarint(data, at.offset)
		head, text := uvarint(data, body)
		if head&1 != 0 || data[text:text+int(head>>1)] == name {
			n.parse(byHash, at.offset, r)
			if r.name == name {
				return at, true
			}
		}
		at.offset = body + int(size)
	}
	return at, false
}

// prefetch reads each cache line of a leaf. These misses overlap, and those of a walk over its records do not.
func (n *treeNode) prefetch() {
	var sum byte
	for at := 0; at < len(n.data); at += 64 {
		sum += n.data[at]
	}
	runtime.KeepAlive(sum)
}

// insert adds a member before a spot.
func (n *treeNode) insert(o sortOrder, at recordPos, m *Member) {
	if n.size == 0 {
		n.base = prefix(m.Name)
	}
	n.write(o, at.offset, at.offset, m)
	if at.index == n.size {
		n.last = int32(at.offset)
	}
	n.size++
}

// replace overwrites the member at a spot.
func (n *treeNode) replace(o sortOrder, at recordPos, m *Member) {
	n.write(o, at.offset, n.releaseLong(o, at.offset), m)
	n.shrinkBuffer(cap(n.data) / 4)
}

// cut removes so many members from a spot on.
func (n *treeNode) cut(o sortOrder, at recordPos, count int) {
	end := at.offset
	for range count {
		end = n.releaseLong(o, end)
	}
	n.resize(at.offset, end, 0)
	n.size -= count
	if at.index == n.size {
		n.findLast()
	}
	if o.numbered() { // the leaf of a queue is soon gone
		n.shrinkBuffer(cap(n.data) / 2)
	} else {
		n.shrinkBuffer(cap(n.data) / 4)
	}
}

// resize makes room for so many bytes in place of those in [from, to).
func (n *treeNode) resize(from, to, size int) {
	old, grown := n.data, size-(to-from)
	if grown == 0 {
		return
	}
	if len(old)+grown > cap(old) {
		n.data = append(allocate(len(old)+grown), old[:from]...)
	}
	n.data = n.data[:len(old)+grown]
	copy(n.data[from+size:], old[to:])
	if int(n.last) >= to {
		n.last += int32(grown)
	}
}

// shrinkBuffer moves the data to a smaller buffer if more than so many bytes are unused.
func (n *treeNode) shrinkBuffer(unused int) {
	const negligible = 64
	if cap(n.data)-len(n.data) > max(unused, negligible) && !n.reused {
		n.data = append(allocate(len(n.data)), n.data...)
	}
}

// storeLong stores a long text, and returns its index.
func (n *treeNode) storeLong(text string) [slotSize]byte {
	i := slices.Index(n.long, "")
	if i < 0 {
		i, n.long = len(n.long), append(n.long, "")
	}
	n.long[i] = text
	n.longWeight += textWeight(text)
	return [slotSize]byte{byte(i >> 8), byte(i)}
}

// releaseLong drops the long texts of the record at an offset, and returns the next offset.
func (n *treeNode) releaseLong(o sortOrder, at int) (next int) {
	if n.long == nil {
		return n.nextOffset(at)
	}
	var r leafRecord
	next = n.parse(o, at, &r)
	for i, flag := range [...]byte{hasLongName, hasLongValue} {
		if r.flags&flag != 0 {
			n.longWeight -= textWeight(n.long[r.slots[i]])
			n.long[r.slots[i]] = ""
		}
	}
	if n.longWeight == 0 {
		n.long = nil
	}
	return next
}

// textWeight estimates the heap that a long text takes: half of the way to the next size class or page is unused.
func textWeight(text string) int { return len(text) + min(len(text)/16, 4<<10) }

// appendLeaf adds the members of the indexes [from, to) of another leaf.
func (n *treeNode) appendLeaf(o sortOrder, other *treeNode, from, to int) {
	at, end := other.spotOf(from).offset, other.spotOf(to).offset
	n.data = append(allocate(len(n.data)+end-at), n.data...)
	if n.size == 0 {
		n.base, n.fields = other.base, other.fields
	}
	if other.long == nil && (!o.numbered() || (n.base == other.base && n.fields == other.fields)) {
		n.data, n.size = append(n.data, other.data[at:end]...), n.size+to-from
		n.findLast()
		return
	}
	var r leafRecord
	var room arena
	for at < end {
		at = other.parse(o, at, &r)
		m := other.member(o, &r, &room)
		n.insert(o, recordPos{len(n.data), n.size}, &m)
	}
}
