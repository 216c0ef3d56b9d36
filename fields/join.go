// SPDX-License-Identifier: Apache-2.0

package fields

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/cache"
	"lateral/internal/base/valuecodec"
)

// Merge merges two versions of an element. Regions that may hold hashes use it as their merge
// function. If same is true, the result is simply newer. Otherwise joined has a larger stamp than
// both, and every node that merges these two versions computes the same stamp.
//
// A version that is not a hash, namely a plain value or a removal, replaces everything written
// before it (see cache.Element.Written). It also ends any hash that contains fields from before
// that time.
func Merge(older, newer cache.Element) (joined cache.Element, same bool) {
	// of is the version that survives, or that provides the attributes of the result.
	of, other := &newer, &older
	var value cache.Value
	var mark cache.NodeID
	switch {
	case isHash(&newer):
		// The newer version is a hash, so merge by field. An older version that is not a hash acts
		// as a floor, and may win.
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
		// The newer version is not a hash, and was originally written before the older hash. The
		// hash survives if it has no fields from before that write.
		var survives bool
		if value, survives = begunAfter(newer.Written(), &older); !survives {
			return newer, true
		}
		of, other, mark = other, of, markOf(value)
	case older.Written().Compare(newer.Written()) <= 0:
		return newer, true
	default:
		// Neither is a hash, and the version with the older stamp was originally written later.
		of, other, value = other, of, older.Value
	}
	// Build a version that is newer than both. Its writer is derived from the content, so that it
	// is the same on all nodes.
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

// begunAfter returns what remains of the hash e after a removal or plain value that was originally
// written at the stamp removal, which is before e's stamp. ok is false if that write has ended the
// hash.
func begunAfter(removal cache.Stamp, e *cache.Element) (v cache.Value, ok bool) {
	h, err := Decode(e.Value.Bytes, e.Stamp)
	if err != nil || h.endedBy(removal) {
		return v, false
	}
	j := merge(&Hash{floor: removal}, &h)
	j.compact(e.Stamp)
	return j.value(), true
}

// joinAttr returns the attributes of a merged version: the attributes of the version of, with
// whichever TTL was set later. The TTL keeps its original time, because its writer may change it
// again before receiving the merged version.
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

// Join merges the hash newer with older, which may be any kind of version. If same is true, the
// result is newer's value. Otherwise mark is a writer ID derived from the result, for use in its
// stamp.
//
// If either hash cannot be decoded, which can happen with data from a peer, newer wins. If newer is
// a write to a hash that older had already removed or replaced, older wins.
func Join(older, newer cache.Element) (value cache.Value, mark cache.NodeID, same bool) {
	if isHash(&older) && supersedes(&newer, &older) {
		return newer.Value, 0, true
	}
	n, err := Decode(newer.Value.Bytes, newer.Stamp)
	if err != nil {
		return newer.Value, 0, true
	}
	// An older version that is not a hash counts as an empty hash, whose floor is that version's
	// stamp.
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
	// A hash that has fields from before the other's floor was removed concurrently, and is dropped
	// as a whole.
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
	// Use newer alone if the merge adds nothing, or has too many fields for one value.
	if len(j.fields) > MaxFields || j.equal(&n) {
		return newer.Value, 0, true
	}
	value = j.value()
	return value, markOf(value), false
}

// markOf derives a writer ID from the content of a merge result that equals neither input. The
// result's stamp is just above the newer input's, with this ID. Equal merges on different nodes
// thus get equal stamps, and the replicas' digests still agree.
func markOf(v cache.Value) cache.NodeID { return cache.NodeID(xxh3.HashString(v.Bytes) | 1) }

// markOfWhole derives a writer ID for a merge result that is not a hash, from its bytes and its
// original write stamp.
func markOfWhole(e *cache.Element) cache.NodeID {
	b := valuecodec.AppendStamp(make([]byte, 0, valuecodec.StampSize), e.Written())
	return cache.NodeID(xxh3.HashSeed(b, xxh3.HashString(e.Value.Bytes)) | 1)
}

// endedBy reports whether the hash was removed or replaced at floor while another node, unaware of
// that, kept writing to it. That shows in fields from before the floor, in a hash whose own floor
// is older. Keeping only the later fields would leave a partial object that no writer intended.
func (h *Hash) endedBy(floor cache.Stamp) bool {
	return h.floor.Before(floor) && slices.ContainsFunc(h.fields, func(f field) bool { return !f.stamp.IsZero() && f.stamp.Compare(floor) <= 0 })
}

// supersedes detects the usual case of Join without allocating. It reports whether newer has the
// same floor as older, has no tombstones, and has every field of older in the same or a later
// version.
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
