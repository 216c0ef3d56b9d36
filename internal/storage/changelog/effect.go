// SPDX-License-Identifier: Apache-2.0

package changelog

import (
	"errors"
	"math"
	"strings"

	"lateral/cache"
	"lateral/internal/base/borrow"
)

// An effect is a put that says how to make the new value, in place of the value. It builds on the version that
// it replaces, or without one on nothing. Only the log and the files of databases have effects.
//
// These are their forms, with what their bytes are. They are stored: only append to this list.
const (
	FormOperations cache.Form = 128 + iota // those of a plain collection
	FormPatch                              // the new length of a string; then pairs of an offset and a text
	FormTTL                                // none: only the attributes are new
	FormCopy                               // the region and the key (texts) and the stamp of the value to copy
	FormPart                               // see Split
)

// PartSize is the length of a part, and MaxParted that of all parts of a value.
const (
	PartSize  = 256 << 10
	MaxParted = math.MaxInt32
)

// IsEffect reports whether a change is an effect or a part.
func IsEffect(c *cache.Change) bool {
	return c.Op == cache.Put && (c.Element.Value.Form >= FormOperations || c.Hash != 0)
}

// IsPart reports whether a change is one of several that Split has made.
func IsPart(c *cache.Change) bool { return c.Op == cache.Put && c.Hash != 0 }

// Split passes on a put, in several records if its value is long, until yield returns false. All but the last have
// FormPart, and change nothing, so no copy ever shows half of a write. The Hash of each is the whole length and,
// in the lower 32 bits, its offset.
func Split(c *cache.Change, yield func(*cache.Change) bool) {
	whole := c.Element.Value
	if len(whole.Bytes) <= PartSize {
		yield(c)
		return
	}
	part := *c
	for rest := whole.Bytes; rest != ""; rest = rest[len(part.Element.Value.Bytes):] {
		part.Hash = uint64(len(whole.Bytes))<<32 | uint64(len(whole.Bytes)-len(rest))
		part.Element.Value = cache.Value{Bytes: rest, Form: whole.Form}
		if len(rest) > PartSize {
			part.Element.Value = cache.Value{Bytes: rest[:PartSize], Form: FormPart}
		}
		if !yield(&part) {
			return
		}
	}
}

// FirstPart reports whether a Hash is that of a first part, and returns the length of all.
func FirstPart(hash uint64) (size int, first bool) {
	return int(hash >> 32), hash != 0 && uint32(hash) == 0
}

// A Joiner undoes Split, for one put at a time.
type Joiner struct {
	stamp  cache.Stamp
	joined []byte // the key and the parts so far, with room for the rest
}

// ErrPart says that the earlier parts of a put are missing.
var ErrPart = errors.New("a part of a value without its beginning")

// Add takes a record with a Hash. After the last part it returns the key followed by the value, and else "".
func (j *Joiner) Add(e *cache.Element, hash uint64) (whole string, err error) {
	size, offset := uint64(len(e.Key))+hash>>32, uint64(len(e.Key))+hash&math.MaxUint32
	if offset == uint64(len(e.Key)) && size <= MaxParted && len(e.Value.Bytes) == PartSize {
		j.begin(e, size)
	}
	end, last := offset+uint64(len(e.Value.Bytes)), e.Value.Form != FormPart
	continues := j.stamp == e.Stamp && offset == uint64(len(j.joined)) && size == uint64(cap(j.joined))
	if !continues || end > size || last != (end == size) {
		*j = Joiner{}
		return "", ErrPart
	}
	j.joined = j.joined[:end]
	if place := j.joined[offset:]; len(place) > 0 && &place[0] != &borrow.Bytes(e.Value.Bytes)[0] { // else Gather has put it there
		copy(place, e.Value.Bytes)
	}
	if last {
		whole, *j = borrow.String(j.joined), Joiner{}
	}
	return whole, nil
}

// gatheredBuffer is the Value.Held of a first part after Gather: the key, with room for all parts.
type gatheredBuffer []byte

// IsGathered reports whether the memory for all parts comes with a first one.
func IsGathered(v *cache.Value) bool {
	_, found := v.Held.(gatheredBuffer)
	return found
}

func (j *Joiner) begin(e *cache.Element, size uint64) {
	room, found := e.Value.Held.(gatheredBuffer)
	if !found {
		room = append(make([]byte, 0, size), e.Key...)
	}
	j.stamp, j.joined = e.Stamp, room
}

// Gather replaces the bytes of a part by a lasting copy, which lies where the whole value will be. The Joiner that is
// given the parts afterwards takes over that memory, so a host that logs a value before it applies it holds it once.
func (j *Joiner) Gather(e *cache.Element, hash uint64) {
	sofar, err := j.Add(e, hash)
	if err != nil { // the other Joiner may have the beginning
		e.Value.Bytes = strings.Clone(e.Value.Bytes)
		return
	}
	if _, first := FirstPart(hash); first && sofar == "" {
		e.Value.Held = gatheredBuffer(j.joined[:len(e.Key)])
	}
	if sofar == "" {
		sofar = borrow.String(j.joined)
	}
	e.Value.Bytes = sofar[len(sofar)-len(e.Value.Bytes):]
}

// A notice says that a node has evicted a version of a key. It is the removal with the least stamp above that
// version, which is what a node that knows no notices makes of it. Its Hash is even, which that of a value never is.

// NoticeHash returns the Hash of a notice. It carries the heat by which the sender has judged.
func NoticeHash(heat int64) uint64 { return uint64(max(heat, 1)) << 1 }

// HeatOf is the inverse of NoticeHash. It is 0 for the Hash of any other removal.
func HeatOf(hash uint64) int64 {
	if hash&1 != 0 {
		return 0
	}
	return int64(hash >> 1)
}

// MaxString is the length of the longest string that effects may make, which is that of Redis.
const MaxString = 512 << 20

// MaxCopied is the length beyond which the queue for the disk keeps the value of a change with a portable head.
const MaxCopied = 64 << 10

// SharesValue reports whether a log keeps the value of a change with a portable head, in place of a copy.
// The bytes of a part never change, so a long value exists once while it waits for its readers.
func SharesValue(c *cache.Change, head string) bool {
	return len(c.Element.Value.Bytes) == PartSize && head != "" && IsPart(c)
}
