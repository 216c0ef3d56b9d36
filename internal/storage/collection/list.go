// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"math/rand/v2"

	"lateral/internal/base/cache"
)

// The name of a list item is its position, written as a base-256 fraction so that a new position
// can always be found between two others. The first eight bytes count pushes outwards from the
// middle of the range. Where replicas merge, the last eight bytes are random. Items that two nodes
// push concurrently are then both kept, and removing an item never removes a later item pushed to
// the same place.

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

// positionAt returns the first eight bytes of the position of the item at the given end, or middle
// if the list is empty.
func (c *Collection) positionAt(end End) uint64 {
	switch {
	case c.Len() == 0:
		return middle
	case end == Head:
		return c.members.keyAt(0)
	}
	return c.members.keyAt(c.Len() - 1)
}

// Insert adds an item before the item that has the given rank in the base.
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

// addItem adds a list item. Its name, which is its position in the list, starts with the bytes in
// place.
func (e *Edit) addItem(place []byte, value string) {
	e.addKeptItem(place, e.arena.member("", value).Value)
}

// addKeptItem adds a list item or stream entry whose name starts with place, and whose value is
// already in e.arena. A list position never ends in a zero byte, because there might be no free
// position directly before it.
func (e *Edit) addKeptItem(place []byte, value string) {
	if !e.plain && !e.replaces {
		place = binary.BigEndian.AppendUint64(place, rand.Uint64()|1)
	} else if e.Kind() == List {
		place = binary.BigEndian.AppendUint64(place, 1)
	}
	e.addKept(Member{Name: e.arena.member(view(place), "").Name, Value: value})
	e.depends = cache.Appends
}

// between returns a list position that sorts after a and before b, and still does if more bytes are
// appended to it.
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
			b = "" // place already sorts before b, so b no longer constrains it
		}
	}
}
