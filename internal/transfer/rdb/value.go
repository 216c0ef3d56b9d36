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
	Expires  int64 // Unix milliseconds; 0 means no expiry
	Value

	// The following fields are set if the key is read in parts. See Reader.NextInParts.
	Later, More bool // Later: an earlier part exists. More: a further part follows
	Length      int  // total length of a string that is split
}

// A Value is a decoded Redis value, independent of its RDB encoding. Only the field for its Kind is
// set.
type Value struct {
	Kind    Kind
	Text    string
	Members []Member // for a list, set, sorted set or hash; only a list may have duplicates
	Stream  *StreamValue

	// Parts, if not nil, yields the Text, Members or Stream.Entries of a large value in pieces. It
	// can be iterated repeatedly. Each piece is valid only until the next is yielded.
	Parts iter.Seq[*Value]
}

// Each yields the parts of the value, or the value itself if it has no Parts.
func (v *Value) Each(yield func(*Value) bool) {
	if v.Parts != nil {
		v.Parts(yield)
		return
	}
	yield(v)
}

// Len returns the length of a string in bytes, or the number of members of a collection. It returns
// 0 for a stream.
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
	Name    string  // the list item, set member or field name
	Value   string  // the value of a hash field
	Score   float64 // never NaN
	Expires int64   // expiry time of a hash field in Unix milliseconds; 0 means none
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

// Empty reports whether the value is a collection without members, which servers do not store. A
// stream never counts as empty, because it can exist without entries.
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
	Entries    []StreamEntry // sorted by ID
	LastID     ID            // at least as large as every entry's ID
	MaxDeleted ID
	Added      uint64 // number of entries ever added
	Groups     []Group
}

// A StreamEntry is one entry of a stream. Words alternates field names and values, and has at least
// one pair.
type StreamEntry struct {
	ID    ID
	Words []string
}

// UnknownRead is the value of Group.Read if the number of entries read is not known.
const UnknownRead = -1

// A Group is a consumer group.
type Group struct {
	Name      string
	LastID    ID
	Read      int64     // number of entries read, or UnknownRead
	Pending   []Pending // sorted by ID
	Consumers []Consumer
}

// A Pending is an entry that was delivered and not acknowledged.
type Pending struct {
	ID         ID
	Consumer   string // the name of one of the group's Consumers
	Delivered  int64  // ms since 1970
	Deliveries uint64
}

// A Consumer is a member of a consumer group. Seen and Active are Unix milliseconds. Active is -1
// if the consumer has never received an entry.
type Consumer struct {
	Name         string
	Seen, Active int64
}

// Size returns the number of bytes in the value, plus overhead for each member or stream entry.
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
