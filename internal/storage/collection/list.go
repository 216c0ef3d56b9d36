// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"math/rand/v2"

	"lateral/cache"
)

// The name of a list item is its position: a fraction in base 256, so that there is room
// between any two. Its first eight bytes count pushes outwards from the middle. Where replicas merge, its last eight
// are random: items that two nodes push at once both stay, and the removal of an item never
// hits a later one at the same place.

// An End is the head or the tail of a list.
type End uint8

// The ends.
const (
	Head End = iota
	Tail
)

const middle = 1 << 63

// Push adds an item at an end of a list.
func (e *Edit) Push(end End, value string) {
	if e.ends[end] == 0 {
		e.ends[end] = e.base.positionAt(end)
	}
	if end == Head {
		e.ends[Head]--
	} else {
		e.ends[Tail]++
	}
	e.addItem(binary.BigEndian.AppendUint64(make([]byte, 0, 16), e.ends[end]), value)
}

// positionAt returns the first eight bytes of the position of the outermost item.
func (c *Collection) positionAt(end End) uint64 {
	switch {
	case c.Len() == 0:
		return middle
	case end == Head:
		return c.members.keyAt(0)
	}
	return c.members.keyAt(c.Len() - 1)
}

// Insert adds an item before the one that had a rank when the edit began.
func (e *Edit) Insert(rank int, value string) {
	switch rank {
	case 0:
		e.Push(Head, value)
	case e.base.Len():
		e.Push(Tail, value)
	default:
		e.addItem(between(e.base.At(rank-1).Name, e.base.At(rank).Name), value)
	}
}

// addItem adds a member at a place.
func (e *Edit) addItem(place []byte, value string) {
	e.addKeptItem(place, e.arena.member("", value).Value)
}

// addKeptItem is addItem for a value in the edit's arena. A position never ends in a zero byte, before which there
// would be no room.
func (e *Edit) addKeptItem(place []byte, value string) {
	if !e.plain && !e.replaces {
		place = binary.BigEndian.AppendUint64(place, rand.Uint64()|1)
	} else if e.Kind() == List {
		place = binary.BigEndian.AppendUint64(place, 1)
	}
	e.addKept(Member{Name: e.arena.member(view(place), "").Name, Value: value})
	e.depends = cache.Appends
}

// between returns bytes that sort after a and before b, whatever is appended to them.
func between(a, b string) (place []byte) {
	for i := 0; ; i++ {
		low, high := 0, 256
		if i < len(a) {
			low = int(a[i])
		}
		if i < len(b) {
			high = int(b[i])
		}
		if high-low > 1 {
			return append(place, byte((low+high)/2))
		}
		place = append(place, byte(low))
		if low < high {
			b = "" // place is before b from here on
		}
	}
}
