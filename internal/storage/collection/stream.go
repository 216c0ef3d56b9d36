// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"math"
	"math/bits"
	"slices"
	"strconv"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A stream's members are, in rank order: its state, its consumer groups (stream_groups.go), and its
// entries. An entry's name is its ID. Where replicas merge, eight random bytes follow, because two
// nodes may assign the same ID.
//
// The state is the member at rank 0, and has an empty name. It keeps a stream without entries in
// existence. Its value encodes the StreamState:
//
//	ID       the last ID assigned: two big-endian uint64
//	uvarint  the number of entries ever added
//	ID       the largest ID that XDEL has removed, if any
//
// The earliest releases read and write only the first field, so the others may be missing.

// An ID identifies an entry of a stream. No entry has the zero ID.
type ID struct{ Time, Seq uint64 }

// MaxID is the largest ID.
var MaxID = ID{math.MaxUint64, math.MaxUint64}

const idSize = 16

// String returns the ID as Redis writes it.
func (id ID) String() string { return string(id.Append(make([]byte, 0, 41))) }

// Append appends the ID to b in Redis's format, such as "1700000000000-0".
func (id ID) Append(b []byte) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(b, id.Time, 10), '-'), id.Seq, 10)
}

// Compare orders IDs.
func (id ID) Compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Time, o.Time), cmp.Compare(id.Seq, o.Seq))
}

func (id ID) appendBinary(b []byte) []byte {
	return binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(b, id.Time), id.Seq)
}

// skip returns s without its first n bytes, or "" if s is shorter, as it may be in a malformed
// member.
func skip(s string, n int) string { return s[min(len(s), n):] }

func parseID(s string) ID { return ID{prefix(s), prefix(skip(s, 8))} }

// ID returns the ID of an entry.
func (m Member) ID() ID { return parseID(m.Name) }

// AppendWords appends the fields and values of an entry.
func (m Member) AppendWords(words []string) []string {
	for r := (valuecodec.Reader{Rest: m.Value}); r.Rest != ""; {
		words = append(words, r.Text())
	}
	return words
}

// Entry returns the ID of an entry and its fields and values.
func (m Member) Entry() (id ID, words []string) { return m.ID(), m.AppendWords(nil) }

// Entries counts the entries of a stream.
func (c *Collection) Entries() int { return c.Len() - c.firstEntry() }

// firstEntry returns the rank of the stream's first entry. It is called for every trim.
func (c *Collection) firstEntry() int {

	return c.members.rank(0, afterGroups)
}

// Seek returns the rank of the first entry whose ID is at least id, or greater than id if after is
// set.
func (c *Collection) Seek(id ID, after bool) int {
	if id == (ID{}) && !after {
		return c.firstEntry()
	}
	if after && id == MaxID {
		return c.Len()
	}
	if after {
		seq, carry := bits.Add64(id.Seq, 1, 0)
		id = ID{id.Time + carry, seq}
	}
	return c.members.rank(id.Time, view(id.appendBinary(make([]byte, 0, idSize))))
}

// EntryAt returns a copy of the entry with the given rank. Even a View callback may keep the copy.
func (c *Collection) EntryAt(rank int) *Member { return new(c.members.at(rank).stableCopy()) }

// IDAt returns the ID of the entry with the given rank.
func (c *Collection) IDAt(rank int) ID {
	var r leafRecord
	c.members.recordAt(rank, &r)
	return ID{r.high, r.low}
}

// AppendEntries appends copies of the entries with ranks in [from, to).
func (c *Collection) AppendEntries(entries []*Member, from, to int) []*Member {
	entries = slices.Grow(entries, to-from)
	c.members.walk(from, to, func(m Member) bool {
		entries = append(entries, new(m.stableCopy()))
		return true
	})
	return entries
}

// FindEntry returns a copy of the entry with the given ID, or nil if there is none.
func (c *Collection) FindEntry(id ID) *Member {
	rank := c.Seek(id, false)
	if rank == c.Len() {
		return nil
	}
	if m := c.EntryAt(rank); m.ID() == id {
		return m
	}
	return nil
}

// TopID returns the ID of the last entry, zero if there is none.
func (c *Collection) TopID() ID {
	if c.Len() == 0 {
		return ID{}
	}
	return c.IDAt(c.Len() - 1) // a member that is not an entry yields the zero ID
}

// LastID returns the largest ID that a stream has had.
func (c *Collection) LastID() ID {
	state, _ := c.Get("")
	given, top := parseID(state), c.TopID()
	if top.Compare(given) > 0 { // an entry added by another node may have a higher ID
		return top
	}
	return given
}

// A StreamState is the metadata that a stream keeps even after the entries are removed.
type StreamState struct {
	LastID     ID    // see Collection.LastID
	Added      int64 // number of entries added since the stream was created
	MaxDeleted ID    // the largest ID that XDEL has removed; trimming does not count
}

func parseStreamState(value string) StreamState {
	r := valuecodec.Reader{Rest: skip(value, idSize)}
	s := StreamState{LastID: parseID(value)}
	if r.Rest != "" {
		s.Added = int64(r.Uvarint())
		s.MaxDeleted = parseID(r.Rest)
	}
	return s
}

// StreamState returns the state of a stream.
func (c *Collection) StreamState() StreamState {
	value, _ := c.Get("")
	s := parseStreamState(value)
	s.LastID = c.LastID()
	s.Added = max(s.Added, int64(c.Entries())) // with concurrent writers, only one writer's count survives
	return s
}

// StreamStateWrittenAt reports whether the write with the stamp s set the stream's state. If the
// stream has no member versions, it reports whether the last change did.
func (c *Collection) StreamStateWrittenAt(s cache.Stamp) bool {
	if c.plain {
		return c.stateWritten
	}
	m, found := c.find("")
	return found && m.stamp == s
}

// SetStreamState writes the state of a stream, which then exists even without entries.
func (e *Edit) SetStreamState(s StreamState) {
	value := s.LastID.appendBinary(make([]byte, 0, 2*idSize+binary.MaxVarintLen64))
	value = binary.AppendUvarint(value, uint64(s.Added))
	if s.MaxDeleted != (ID{}) {
		value = s.MaxDeleted.appendBinary(value)
	}
	e.Set("", view(value))
}

// Append adds an entry with the given fields and values to a stream. If words is empty, it updates
// the stream's state but adds no entry.
func (e *Edit) Append(id ID, words [][]byte) {
	old, _ := e.get("")
	state := parseStreamState(old)
	if len(old) <= idSize {
		// The stream is new, or its state was written by an early release that did not count
		// entries.
		state.Added = int64(e.base.Entries())
	}
	state.LastID = id
	if state.Added < math.MaxInt64 {
		state.Added++
	}
	e.SetStreamState(state)
	if len(words) == 0 {
		return
	}
	size := 0
	for _, w := range words {
		size += (bits.Len(uint(len(w))|1)+6)/7 + len(w)
	}
	value := e.arena.take(size)
	for _, w := range words {
		value = append(binary.AppendUvarint(value, uint64(len(w))), w...)
	}
	e.addKeptItem(id.appendBinary(make([]byte, 0, idSize+8)), view(value))
}

// view returns b as a string without copying. The string changes if b does.
func view(b []byte) string { return unsafe.String(unsafe.SliceData(b), len(b)) }
