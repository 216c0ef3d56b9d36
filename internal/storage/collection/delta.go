// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"encoding/binary"
	"errors"
	"fmt"
	"iter"
	"math"
	"strings"
	"unsafe"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// A header holds the metadata about the key as a whole. Both collections and deltas have one.
type header struct {
	kind       Kind
	cleared    cache.Stamp // stamp of the last removal or replacement of the whole key
	born       cache.Stamp // stamp of the write that created the collection
	lifeCutoff uint64      // TTLs set on the key up to this stamp time no longer apply
}

const headerSize = 1 + 16 + 16 + binary.MaxVarintLen64

// Kind returns the type of the collection.
func (h *header) Kind() Kind { return h.kind }

// Cleared returns the stamp of the last known removal or replacement of the whole key.
func (h *header) Cleared() cache.Stamp { return h.cleared }

// Born returns the stamp of the write that created the collection. No member is older.
func (h *header) Born() cache.Stamp { return h.born }

// LifeCutoff returns the stamp time up to which TTLs of the key no longer apply. Such a TTL was set
// on an earlier collection under the same key, or has been removed.
func (h *header) LifeCutoff() uint64 { return max(h.lifeCutoff, h.cleared.Time) }

// A Delta holds some or all of a collection's members and tombstones, to be merged into a replica.
type Delta struct {
	header
	written, removed []Member
	// only removes expired fields, so it can be applied to members without versions
	isExpiry bool
	plan     *mergePlan // set by Plan; may be nil
	encoded  string     // encoding cached by Edit.Plan; otherwise empty
	whole    bool       // describes the entire collection; see IsWhole
}

func (d *Delta) begin(h header) {
	d.header = h
	d.written, d.removed = d.written[:0], d.removed[:0]
}

// Len counts the members and tombstones.
func (d *Delta) Len() int { return len(d.written) + len(d.removed) }

// Removes reports whether the delta has tombstones.
func (d *Delta) Removes() bool { return len(d.removed) > 0 }

// Newest returns the largest stamp in the delta.
func (d *Delta) Newest() cache.Stamp {
	newest := d.cleared
	for m := range d.members {
		if newest.Before(m.stamp) {
			newest = m.stamp
		}
		if newest.Time < m.changedAt() {
			newest = cache.Stamp{Time: m.changedAt()}
		}
	}
	return newest
}

func (d *Delta) members(yield func(m Member, removed bool) bool) {
	for i, list := range [...][]Member{d.written, d.removed} {
		for _, m := range list {
			if !yield(m, i == 1) {
				return
			}
		}
	}
}

func (d *Delta) add(m Member, removed bool) {
	if removed {
		d.removed = append(d.removed, m)
	} else {
		d.written = append(d.written, m)
	}
}

// split yields deltas that together have the same effect as c.Whole(). Each is at most limit bytes
// long, or has only one member. Splitting is needed because merging two replicas can produce a
// collection that exceeds the maximum value size.
func (c *Collection) split(limit int) iter.Seq[*Delta] {
	return func(yield func(*Delta) bool) {
		part, size := c.Unchanged(), headerSize
		for i, members := range [...]iter.Seq[Member]{c.versions, c.removed[0].members.all, c.removed[1].members.all} {
			for m := range members {
				if size > headerSize && size+c.kind.size(&m) > limit {
					if !yield(part) {
						return
					}
					part, size = c.Unchanged(), headerSize
				}
				part.add(m, i > 0)
				size += c.kind.size(&m)
			}
		}
		yield(part)
	}
}

// Parts yields v unchanged, or as several encoded deltas if v is a collection larger than
// cache.MaxValue.
func Parts(v cache.Value) iter.Seq[cache.Value] { return PartsOf(v, cache.MaxValue) }

// PartsOf yields v unchanged, or as several encoded deltas if v is a collection larger than limit
// bytes.
func PartsOf(v cache.Value, limit int) iter.Seq[cache.Value] {
	return func(yield func(cache.Value) bool) {
		c, ok := v.Held.(*Collection)
		if !ok || c.Size() <= limit {
			yield(v)
			return
		}
		for part := range c.split(limit) {
			if !yield(part.Value()) {
				return
			}
		}
	}
}

const (
	flagRemoved = 1 << iota
	flagSameStamp
	flagTimed
	flagGroupState
	allFlags = 1<<iota - 1
)

// Value returns the encoded delta.
func (d *Delta) Value() cache.Value {
	return cache.Value{Bytes: d.Encode(), Form: cache.FormCollection}
}

// Size returns an upper bound on the length of the delta's encoding.
func (d *Delta) Size() int {
	size := headerSize
	for m := range d.members {
		size += d.kind.size(&m)
	}
	return size
}

// Encode returns the delta in the format described in the package comment.
func (d *Delta) Encode() string {
	if d.encoded != "" {
		return d.encoded
	}
	b := d.Append(make([]byte, 0, d.Size()))
	return unsafe.String(&b[0], len(b))
}

// Append appends the delta's encoding to b.
func (d *Delta) Append(b []byte) []byte {
	b = append(b, byte(d.kind))
	b = binary.AppendUvarint(valuecodec.AppendStamp(valuecodec.AppendStamp(b, d.cleared), d.born), d.lifeCutoff)
	var last cache.Stamp
	for m, removed := range d.members {
		flags := d.kind.extensionFlags(m)
		if removed {
			flags |= flagRemoved
		}
		if m.stamp == last {
			b = append(b, flags|flagSameStamp)
		} else {
			b = valuecodec.AppendStamp(append(b, flags), m.stamp)
		}
		last = m.stamp
		if m.timed() {
			b = m.expiry.append(b, last)
		}
		b = valuecodec.AppendText(b, m.Name)
		switch {
		case removed:
		case d.kind == SortedSet:
			b = binary.BigEndian.AppendUint64(append(b, scoreSize), prefix(m.Value))
		default:
			b = valuecodec.AppendText(b, m.Value)
		}
	}
	return b
}

// ErrEncoding is wrapped by the errors of Decode.
var ErrEncoding = errors.New("not a collection")

// maxDecoded limits the number of members in a decoded value, and with it the memory that a value
// from a peer can use, since an encoded member may be as short as 2 bytes. Parts and MaxBytes keep
// valid values below this limit.
const maxDecoded = cache.MaxValue / memberOverhead

// allows reports whether value is valid for a member of kind k.
func (k Kind) allows(value string) bool {
	switch k {
	case SortedSet:
		return value != "" && len(value) <= scoreSize && value == trimScore(value) && !math.IsNaN(ParseScore(value))
	case Set:
		return value == ""
	}
	return true
}

func readHeader(r *valuecodec.Reader) header {
	return header{kind: Kind(r.Byte()), cleared: r.Stamp(), born: r.Stamp(), lifeCutoff: r.Uvarint()}
}

// An encodedMember is a parsed member whose name and value point into the encoded string.
type encodedMember struct {
	flags       byte
	stamp       cache.Stamp
	ttl         ttl // only with flagTimed
	name, value string
}

// read overwrites m with the next member from r. m must hold the previous member, whose stamp may
// be reused.
func (m *encodedMember) read(r *valuecodec.Reader) {
	m.flags = r.Byte()
	if m.flags > allFlags {
		r.Fail("unknown flags")
	}
	if m.flags&flagSameStamp == 0 {
		m.stamp = r.Stamp()
	}
	if m.flags&flagTimed != 0 {
		m.ttl = readTTL(r, m.stamp)
	}
	m.name, m.value = r.Text(), ""
	if m.flags&flagRemoved == 0 {
		m.value = r.Text()
	}
}

// Decode parses the result of Delta.Encode. The delta does not refer to the memory of s.
func Decode(s string) (*Delta, error) {
	r := valuecodec.Reader{Rest: strings.Clone(s)}
	d := new(Delta)
	d.begin(readHeader(&r))
	if d.kind == None || d.kind > Stream {
		r.Fail("unknown kind")
	}
	var m encodedMember
	for r.Rest != "" {
		m.read(&r)
		removed := m.flags&flagRemoved != 0
		if d.kind == SortedSet {
			m.value = trimScore(m.value)
		}
		// The bytes may come from a peer or a file, so reject anything that the rest of the package
		// assumes cannot occur.
		switch {
		case m.flags&flagTimed != 0 && d.kind != Hash:
			r.Fail("a lifetime outside a hash")
		case !removed && !d.kind.allows(m.value):
			r.Fail("invalid score")
		case len(d.written)+len(d.removed) == maxDecoded:
			r.Fail("too many members")
		}
		if m.flags&flagTimed != 0 {
			d.add(Member{m.name, m.value, m.stamp, m.ttl}, removed)
		} else {
			d.add(newMember(m.name, m.value, m.stamp), removed)
		}
	}
	if r.Bad != "" {
		return nil, fmt.Errorf("%w: %s", ErrEncoding, r.Bad)
	}
	return d, nil
}
