// SPDX-License-Identifier: Apache-2.0

package fields

import (
	"slices"
	"strings"

	"github.com/zeebo/xxh3"

	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
)

// Merge merges two versions of an element. Regions that may hold hashes use it as their merge
// function. If same is true, the newer version wins unchanged. Otherwise joined has a larger stamp
// than both, and every node that merges these two versions computes the same stamp.
//
// A plain value or a removal replaces everything written before it (see cache.Element.Written). If
// a hash has any field from before that time, the whole hash is dropped, including its later
// fields.
func Merge(older, newer cache.Element) (joined cache.Element, same bool) {
	// winner is the version that survives, or that provides the attributes of the result.
	winner, other := &newer, &older
	var value cache.Value
	var mark cache.NodeID
	switch {
	case isHash(&newer):
		// The newer version is a hash, so merge by field. If the older version is a plain value or
		// a removal, it wins if the hash still has fields from before it.
		past := older
		if !isHash(&older) {
			past.Stamp = older.Written()
		}
		if value, mark, same = Join(past, newer); same {
			return newer, true
		}
		if value.Form != cache.FormHash {
			winner, other = other, winner
		}
	case newer.Written().Compare(older.Stamp) >= 0:
		return newer, true
	case isHash(&older):
		// The newer version is a plain value or a removal that got its stamp in an earlier merge,
		// and was originally written before the older hash. The hash survives if all its fields are
		// from after that original write.
		var survives bool
		if value, survives = begunAfter(newer.Written(), &older); !survives {
			return newer, true
		}
		winner, other, mark = other, winner, markOf(value)
	case older.Written().Compare(newer.Written()) <= 0:
		return newer, true
	default:
		// Neither version is a hash. The newer one only got its stamp in an earlier merge, and was
		// originally written first, so the older one wins.
		winner, other, value = other, winner, older.Value
	}
	// Build a version that is newer than both. The writer ID in its stamp is a hash of the content,
	// so that all nodes compute the same stamp.
	joined = *winner
	joined.Value, joined.Accessed = value, max(older.Accessed, newer.Accessed)
	joined.Attr = joinAttr(winner, other)
	if value.Form != cache.FormHash {
		mark = markOfWhole(winner)
	}
	joined.Stamp = cache.Stamp{Time: newer.Stamp.Time + 1, Node: mark}
	return joined, false
}

func isHash(e *cache.Element) bool { return e.State == cache.Live && e.Value.Form == cache.FormHash }

// begunAfter checks whether the hash e was created after a removal or overwrite of its key, whose
// original stamp is removal. If so, it returns the encoded hash, with that removal recorded in it.
// ok is false if the hash has older fields, and must therefore be dropped.
func begunAfter(removal cache.Stamp, e *cache.Element) (v cache.Value, ok bool) {
	h, err := Decode(e.Value.Bytes, e.Stamp)
	if err != nil || h.endedBy(removal) {
		return v, false
	}
	j := merge(&Hash{floor: removal}, &h)
	j.compact(e.Stamp)
	return j.value(), true
}

// joinAttr returns the attributes of a merge result: those of winner, with the TTL of whichever
// version set it later. The TTL keeps the time at which it was set, instead of taking the result's
// new stamp. Otherwise it would override a change of the TTL that its writer makes before receiving
// the result.
func joinAttr(winner, other *cache.Element) *cache.Attributes {
	a := cache.Attributes{}
	if winner.State == cache.Live && winner.Attr != nil {
		if a = *winner.JoinLife(other); a.LifeFrom == 0 {
			a = *a.WithLife(winner)
		}
	}
	if a.Written = (cache.Stamp{}); !isHash(winner) {
		a.Written = winner.Written()
	}
	return &a
}

// Join merges two versions of a key field by field. The newer version must be a hash, and the older
// one may be a hash, a plain value or a removal. If same is true, the newer value wins unchanged.
// Otherwise mark is a writer ID derived from the result, for use in the result's stamp.
//
// If either hash cannot be decoded, which can happen with data from a peer, the newer version wins.
// The older version wins if it removed or replaced the hash to which the newer one was written.
func Join(older, newer cache.Element) (value cache.Value, mark cache.NodeID, same bool) {
	if isHash(&older) && supersedes(&newer, &older) {
		return newer.Value, 0, true
	}
	n, err := Decode(newer.Value.Bytes, newer.Stamp)
	if err != nil {
		return newer.Value, 0, true
	}
	// A plain value or a removal counts as an empty hash that overrides all fields written before
	// it.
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
	// floor is now the latest removal of the whole key that either version knows of. A hash that
	// still has fields from before it was written by a node that missed the removal, and is dropped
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

// endedBy reports whether the hash should have been deleted by a removal or overwrite with the
// stamp floor, which its writer had not seen. That is the case if the hash has no record of that
// removal, and still has fields from before it. Keeping only the later fields would leave a partial
// object that no writer intended.
func (h *Hash) endedBy(floor cache.Stamp) bool {
	return h.floor.Before(floor) && slices.ContainsFunc(h.fields, func(f field) bool { return !f.stamp.IsZero() && f.stamp.Compare(floor) <= 0 })
}

// supersedes reports whether newer already contains everything in older, which is the usual case in
// Join. It does not allocate. That is so if both record the same removal of the whole key (floor),
// newer has no tombstones, and newer has every field of older in the same or a later version.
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

// merge combines two hashes. For a field that both have, it keeps the version with the larger
// stamp.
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

// equal reports whether two hashes have the same floor, and the same fields with the same stamps.
func (h *Hash) equal(o *Hash) bool {
	return h.floor == o.floor && slices.EqualFunc(h.fields, o.fields, func(a, b field) bool {
		return a.name == b.name && a.stamp == b.stamp && a.gone == b.gone
	})
}
