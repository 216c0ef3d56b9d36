// SPDX-License-Identifier: Apache-2.0

package fields

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// Merge is the region.Join of regions that hold hashes. What is no hash – a text, or
// a removal – takes the place of all that was written before it (Element.Written),
// and ends the hashes that hold any of that. joined has a larger stamp than both, the
// same wherever these two meet.
func Merge(older, newer cache.Element) (joined cache.Element, same bool) {
	of, other := &newer, &older // which of them remains, or gives its attributes
	var value cache.Value
	var mark cache.NodeID
	switch {
	case isHash(&newer):
		past := older
		if !isHash(&older) {
			past.Stamp = older.Written()
		}
		if value, mark, same = Join(past, newer); same {
			return newer, true
		}
		if value.Form != cache.FormHash {
			of, other = other, of
		}
	case newer.Written().Compare(older.Stamp) >= 0:
		return newer, true
	case isHash(&older):
		var survives bool
		if value, survives = begunAfter(newer.Written(), &older); !survives {
			return newer, true
		}
		of, other, mark = other, of, markOf(value)
	case older.Written().Compare(newer.Written()) <= 0:
		return newer, true
	default:
		of, other, value = other, of, older.Value
	}
	joined = *of
	joined.Value, joined.Accessed = value, max(older.Accessed, newer.Accessed)
	joined.Attr = joinAttr(of, other)
	if value.Form != cache.FormHash {
		mark = markOfWhole(of)
	}
	joined.Stamp = cache.Stamp{Time: newer.Stamp.Time + 1, Node: mark}
	return joined, false
}

func isHash(e *cache.Element) bool { return e.State == cache.Live && e.Value.Form == cache.FormHash }

// begunAfter returns what is left of a hash that is older than the version of a
// removal, or of a text, but not than the removal itself; false if that has ended it.
func begunAfter(removal cache.Stamp, e *cache.Element) (v cache.Value, ok bool) {
	h, err := Decode(e.Value.Bytes, e.Stamp)
	if err != nil || h.endedBy(removal) {
		return v, false
	}
	j := merge(&Hash{floor: removal}, &h)
	j.compact(e.Stamp)
	return j.value(), true
}

// joinAttr returns the attributes of a joined version: those of one of the two, with
// the later lifetime. That stays as old as it is, since its writer may change it
// before receiving the joined version.
func joinAttr(of, other *cache.Element) *cache.Attributes {
	a := cache.Attributes{}
	if of.State == cache.Live && of.Attr != nil {
		if a = *of.JoinLife(other); a.LifeFrom == 0 {
			a = *a.WithLife(of)
		}
	}
	if a.Written = (cache.Stamp{}); !isHash(of) {
		a.Written = of.Written()
	}
	return &a
}

// Join merges hashes: newer is one, older anything. Bytes that
// are no hash, which a peer may send, are left to the larger stamp. Where newer
// was written into a hash that older had ended, older is what remains.
func Join(older, newer cache.Element) (value cache.Value, mark cache.NodeID, same bool) {
	if isHash(&older) && supersedes(&newer, &older) {
		return newer.Value, 0, true
	}
	n, err := Decode(newer.Value.Bytes, newer.Stamp)
	if err != nil {
		return newer.Value, 0, true
	}
	o := Hash{floor: older.Stamp}
	if older.State == cache.Live && older.Value.Form == cache.FormHash {
		if o, err = Decode(older.Value.Bytes, older.Stamp); err != nil {
			return newer.Value, 0, true
		}
	}
	floor := o.floor
	if floor.Before(n.floor) {
		floor = n.floor
	}
	if n.endedBy(floor) {
		value = older.Value
		if value.Form == cache.FormHash {
			value = o.value()
		}
		return value, markOf(value), false
	}
	if o.endedBy(floor) {
		o = Hash{floor: floor}
	}
	j := merge(&o, &n)
	j.compact(newer.Stamp)
	if len(j.fields) > MaxFields || j.equal(&n) { // too many for one value: the newer alone
		return newer.Value, 0, true
	}
	value = j.value()
	return value, markOf(value), false
}

// markOf derives a writer from the content of a merge that equals neither of its versions. The
// merge gets a version just above the larger one, so equal merges on different nodes have equal
// versions and the digests still agree.
func markOf(v cache.Value) cache.NodeID { return cache.NodeID(xxh3.HashString(v.Bytes) | 1) }

// markOfWhole is markOf for what is no hash: when it was written is a part of what it is.
func markOfWhole(e *cache.Element) cache.NodeID {
	b := valuecodec.AppendStamp(make([]byte, 0, valuecodec.StampSize), e.Written())
	return cache.NodeID(xxh3.HashSeed(b, xxh3.HashString(e.Value.Bytes)) | 1)
}

// endedBy reports whether a hash was removed or replaced at floor by a node, and
// is written to by another that had not heard of it: it has fields from before
// and does not know the floor. Its later fields alone would be a part of an
// object, which no writer ever meant to leave.
func (h *Hash) endedBy(floor cache.Stamp) bool {
	return h.floor.Before(floor) && slices.ContainsFunc(h.fields, func(f field) bool { return !f.stamp.IsZero() && f.stamp.Compare(floor) <= 0 })
}

// supersedes recognises the usual case of Join without an allocation: newer has no removals, and a
// version of each field of older that is no older.
func supersedes(newer, older *cache.Element) bool {
	n, o := hashReader{valuecodec.Reader{Rest: newer.Value.Bytes}}, hashReader{valuecodec.Reader{Rest: older.Value.Bytes}}
	ours, count := n.head()
	theirs, left := o.head()
	old := o.field(older.Stamp)
	for range count {
		f := n.field(newer.Stamp)
		if !f.above(ours.floor) {
			return false
		}
		if left > 0 && f.name == old.name && !old.gone && !f.stamp.Before(old.stamp) {
			left, old = left-1, o.field(older.Stamp)
		}
	}
	return left == 0 && ours.floor == theirs.floor
}

// merge keeps of each field the version with the larger stamp.
func merge(a, b *Hash) Hash {
	j := Hash{floor: a.floor, fields: make([]field, 0, max(len(a.fields), len(b.fields)))}
	if j.floor.Before(b.floor) {
		j.floor = b.floor
	}
	x, y := a.fields, b.fields
	for len(x) > 0 && len(y) > 0 {
		switch c := strings.Compare(x[0].name, y[0].name); {
		case c < 0:
			j.fields, x = append(j.fields, x[0]), x[1:]
		case c > 0:
			j.fields, y = append(j.fields, y[0]), y[1:]
		default:
			f := x[0]
			if f.stamp.Before(y[0].stamp) {
				f = y[0]
			}
			j.fields, x, y = append(j.fields, f), x[1:], y[1:]
		}
	}
	j.fields = append(append(j.fields, x...), y...)
	return j
}

// equal reports whether two hashes hold the same fields of the same stamps.
func (h *Hash) equal(o *Hash) bool {
	return h.floor == o.floor && slices.EqualFunc(h.fields, o.fields, func(a, b field) bool {
		return a.name == b.name && a.stamp == b.stamp && a.gone == b.gone
	})
}
