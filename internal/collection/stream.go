// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"cmp"
	"encoding/binary"
	"math"
	"strconv"
	"unsafe"

	"lateral/internal/valuecodec"
)

// The entries of a stream are its members from rank 1 on. The name of one is its ID and, as in a
// list, eight random bytes: two nodes may give out the same ID. The member of rank 0 has no name;
// its value is the last ID given out, and it keeps a stream without entries in existence.

// An ID identifies an entry of a stream.
type ID struct{ Time, Seq uint64 }

// MaxID is the largest ID.
var MaxID = ID{math.MaxUint64, math.MaxUint64}

// String returns the ID as Redis writes it.
func (id ID) String() string { return string(id.Append(make([]byte, 0, 41))) }

// Append appends that text.
func (id ID) Append(b []byte) []byte {
	return strconv.AppendUint(append(strconv.AppendUint(b, id.Time, 10), '-'), id.Seq, 10)
}

// Compare orders IDs.
func (id ID) Compare(o ID) int {
	return cmp.Or(cmp.Compare(id.Time, o.Time), cmp.Compare(id.Seq, o.Seq))
}

func parseID(s string) ID { return ID{prefix(s), prefix(s[min(len(s), 8):])} }

// Entry returns the ID of an entry and its fields and values.
func (m *Member) Entry() (id ID, words []string) {
	for r := (valuecodec.Reader{Rest: m.Value}); r.Rest != ""; {
		words = append(words, r.Text())
	}
	return parseID(m.Name), words
}

// Entries counts the entries of a stream.
func (c *Collection) Entries() int { return c.Len() - c.Seek(ID{}, false) }

// Seek returns the rank of the first entry with at least an ID, or with after a larger one.
func (c *Collection) Seek(id ID, after bool) int {
	if id == (ID{}) && !after { // each trim asks for the first entry
		if c.Has("") {
			return 1
		}
		return 0
	}
	return c.Search(func(m *Member) bool {
		order := parseID(m.Name).Compare(id)
		return m.Name != "" && (order > 0 || (order == 0 && !after))
	})
}

// LastID returns the largest ID that a stream has had.
func (c *Collection) LastID() ID {
	given, _ := c.Get("")
	if c.Len() > 0 {
		given = max(given, c.At(c.Len()-1).Name) // an entry of another node may be ahead
	}
	return parseID(given)
}

// Append adds an entry to a stream. Without words it only uses up the ID.
func (e *Edit) Append(id ID, words [][]byte) {
	name := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(make([]byte, 0, 24), id.Time), id.Seq)
	e.Set("", string(name))
	if len(words) == 0 {
		return
	}
	value := make([]byte, 0, 256)
	for _, w := range words {
		value = append(binary.AppendUvarint(value, uint64(len(w))), w...)
	}
	e.addItem(name, unsafe.String(&value[0], len(value)))
}
