// SPDX-License-Identifier: Apache-2.0

package rdb

import (
	"cmp"
	"iter"
	"slices"
)

// A Kind is the type of a value.
type Kind uint8

// The kinds.
const (
	String Kind = iota
	List
	Set
	SortedSet
	Hash
	Stream
)

// An Entry is a key with its value.
type Entry struct {
	Database int
	Key      string
	Expires  int64 // ms since 1970; 0: never
	Value

	// Of a key that is read in parts; see Reader.NextInParts.
	Later, More bool // other parts precede this one, and follow it
	Length      int  // of the whole string
}

// A Value is independent of its encoding. Only the field of its kind is set.
type Value struct {
	Kind    Kind
	Text    string
	Members []Member // of a list, a set, a sorted set or a hash; those of a list may repeat
	Stream  *StreamValue

	// Parts, unless it is nil, yields Text, Members or Stream.Entries in pieces, as often as it is called. Each is
	// valid until the next.
	Parts iter.Seq[*Value]
}

// Each yields the parts of the value, or the value itself.
func (v *Value) Each(yield func(*Value) bool) {
	if v.Parts != nil {
		v.Parts(yield)
		return
	}
	yield(v)
}

// Len counts the bytes of a string, or the members of anything but a stream.
func (v *Value) Len() (n int) {
	for part := range v.Each {
		if v.Kind == String {
			n += len(part.Text)
		} else {
			n += len(part.Members)
		}
	}
	return n
}

// DropFieldTTLs makes all fields of a hash permanent.
func (v *Value) DropFieldTTLs() {
	for i := range v.Members {
		v.Members[i].Expires = 0
	}
	parts := v.Parts
	if parts == nil {
		return
	}
	v.Parts = func(yield func(*Value) bool) {
		for part := range parts {
			part.DropFieldTTLs()
			if !yield(part) {
				return
			}
		}
	}
}

// A Member is an item of a list, a member of a set or a sorted set, or a field of a hash.
type Member struct {
	Name    string  // of a list: the item
	Value   string  // of a field
	Score   float64 // never NaN
	Expires int64   // of a field, in ms since 1970; 0: never
}

// HasFieldTTLs reports whether the value is a hash with a field that expires.
func (v *Value) HasFieldTTLs() bool {
	if v.Kind != Hash {
		return false
	}
	if v.Parts == nil {
		return slices.ContainsFunc(v.Members, func(m Member) bool { return m.Expires != 0 })
	}
	for part := range v.Parts {
		if part.HasFieldTTLs() {
			return true
		}
	}
	return false
}

// Empty reports whether the value is a collection without members, which no server keeps. A stream
// exists without entries.
func (v *Value) Empty() bool {
	return v.Kind != String && v.Kind != Stream && len(v.Members) == 0 && v.Parts == nil
}

// An ID identifies an entry of a stream.
type ID struct{ Time, Seq uint64 }

// Compare orders IDs.
func (id ID) Compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Time, o.Time), cmp.Compare(id.Seq, o.Seq))
}

// A StreamValue is a stream with its consumer groups.
type StreamValue struct {
	Entries    []StreamEntry // by ID
	LastID     ID            // no entry has a larger one
	MaxDeleted ID
	Added      uint64 // entries since the stream began
	Groups     []Group
}

// A StreamEntry has fields and values in turn, at least one of each.
type StreamEntry struct {
	ID    ID
	Words []string
}

// UnknownRead is the Group.Read of a group that has not counted its entries.
const UnknownRead = -1

// A Group is a consumer group.
type Group struct {
	Name      string
	LastID    ID
	Read      int64     // entries, or UnknownRead
	Pending   []Pending // by ID
	Consumers []Consumer
}

// A Pending is an entry that was delivered and not acknowledged.
type Pending struct {
	ID         ID
	Consumer   string // one of the group's
	Delivered  int64  // ms since 1970
	Deliveries uint64
}

// A Consumer has its times in ms since 1970. Active is -1 if it has never been given an entry.
type Consumer struct {
	Name         string
	Seen, Active int64
}

// Size returns the bytes of the value, with so many for each member.
func (v *Value) Size(overhead int) (size int) {
	for part := range v.Each {
		size += part.sizeOfPart(overhead)
	}
	return size
}

func (v *Value) sizeOfPart(overhead int) int {
	size := len(v.Text)
	for i := range v.Members {
		size += len(v.Members[i].Name) + len(v.Members[i].Value) + overhead
	}
	if v.Stream == nil {
		return size
	}
	for _, e := range v.Stream.Entries {
		size += overhead
		for _, word := range e.Words {
			size += len(word)
		}
	}
	return size
}
