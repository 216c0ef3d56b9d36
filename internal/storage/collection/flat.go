// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"fmt"

	"lateral/internal/base/borrow"
	"lateral/internal/base/cache"
	"lateral/internal/base/fields"
)

// In regions whose replicas merge, a hash within these limits is kept in the flat form of package
// fields. That form is a single string that is replicated whole, so a node never holds only part of
// a session. Go programs see every hash in flat form. The flat
// form cannot express field TTLs.
const (
	maxFlatFields = 64
	maxFlatBytes  = 64 << 10
)

// KindOf returns the type of collection that v holds, or None for a string.
func KindOf(v *cache.Value) Kind {
	switch v.Form {
	case cache.FormHash:
		return Hash
	case cache.FormCollection:
		if h, ok := v.Held.(interface{ Kind() Kind }); ok {
			return h.Kind()
		}
		if v.Bytes != "" && Kind(v.Bytes[0]) <= Stream {
			return Kind(v.Bytes[0])
		}
	}
	return None
}

// DeltaOf returns the members of v as a Delta. v is a collection, encoded or not, or a hash of form
// cache.FormHash. s is the stamp of the element that holds v.
func DeltaOf(v cache.Value, s cache.Stamp) (*Delta, error) {
	if v.Form == cache.FormHash {
		h, err := fields.Decode(v.Bytes, s)
		if err != nil {
			return nil, err
		}
		return fromFlat(&h), nil
	}
	switch held := v.Held.(type) {
	case *Delta:
		return held, nil
	case *Collection:
		return held.Whole(), nil
	}
	return Decode(v.Bytes)
}

// Of returns v, which has the form cache.FormCollection or cache.FormHash, as a Collection. s is
// the stamp of the element that holds v. If v already holds a *Collection, Of returns it without
// copying.
func Of(v cache.Value, s cache.Stamp) (*Collection, error) {
	if c, ok := v.Held.(*Collection); ok {
		return c, nil
	}
	d, err := DeltaOf(v, s)
	if err != nil {
		return nil, err
	}
	return d.Collect(), nil
}

// Collect returns the collection that results from merging d into an empty collection.
func (d *Delta) Collect() *Collection { return Empty(d.kind).Merge(d, 1) }

// EditOf returns a new Edit for changing v, which has the form cache.FormCollection or
// cache.FormHash. s is the stamp of the element that holds v.
func EditOf(v cache.Value, s cache.Stamp) (*Edit, error) {
	if v.Form != cache.FormHash {
		c, err := Of(v, s)
		if err != nil {
			return nil, err
		}
		return c.Edit(), nil
	}
	h, err := fields.Decode(v.Bytes, s)
	e := Empty(Hash).Edit()
	e.flat, e.len = &h, h.Len()
	for name, value := range h.All() {
		e.bytes += len(name) + len(value) + memberOverhead
	}
	return e, err
}

func (e *Edit) small() bool { return e.len <= maxFlatFields && e.bytes <= maxFlatBytes }

// Base returns the collection as it was when the edit began.
func (e *Edit) Base() *Collection {
	if borrow.Checked {
		return e.loans.collection(e.baseCollection())
	}
	return e.baseCollection()
}

func (e *Edit) baseCollection() *Collection {
	if e.flat != nil {
		return fromFlat(e.flat).Collect()
	}
	return e.base
}

// Flat returns the result of the edit as a flat hash, a single string of form cache.FormHash. The
// result must be a small, non-empty hash without field TTLs, and the edit must have started from a
// flat hash or from nothing. Otherwise ok is false.
//
// replaced is the key's current stamp. keepTombstones says whether removed fields leave tombstones.
func (e *Edit) Flat(replaced cache.Stamp, keepTombstones bool) (v cache.Value, ok bool) {
	if e.Kind() != Hash || e.base.Len() > 0 || !e.small() || e.len == 0 {
		return v, false
	}
	if e.timed { // the flat form cannot express field TTLs
		return v, false
	}
	var h fields.Hash
	if e.flat != nil {
		h = e.flat.Clone()
	} else if e.replaces {
		h = fields.FromVersions(replaced, nil)
	}
	fits := e.applyFlat(&h, keepTombstones)
	if !fits {
		return v, false
	}
	v = h.Value()
	return v, len(v.Bytes) <= cache.MaxValue
}

func (e *Edit) applyFlat(h *fields.Hash, keepTombstones bool) (fits bool) {
	for _, ch := range e.changes {
		if ch.removed {
			h.Remove(ch.Name, keepTombstones)
			continue
		}
		_, err := h.Set(ch.Name, ch.Value)
		if err != nil {
			return false
		}
	}
	return true
}

func fromFlat(h *fields.Hash) *Delta {
	cleared, versions := h.Versions()
	d := &Delta{header: header{kind: Hash, cleared: cleared}}
	for i, f := range versions {
		if i == 0 || f.Stamp.Before(d.born) {
			d.born = f.Stamp
		}
		d.add(newMember(f.Name, f.Value, f.Stamp), f.Removed)
	}
	return d
}

// Flat converts a hash to a single string of form cache.FormHash, dropping its field TTLs. ok is
// false if c is not a hash, or is too large for that form.
func (c *Collection) Flat() (v cache.Value, ok bool) {
	if c.kind != Hash || c.Len() > fields.MaxFields {
		return v, false
	}
	versions := make([]fields.Version, 0, c.Len())
	for m, removed := range c.Whole().members {
		if len(versions) < fields.MaxFields { // if not everything fits, drop tombstones, which come last
			versions = append(versions, fields.Version{Name: m.Name, Value: m.Value, Stamp: m.stamp, Removed: removed})
		}
	}
	h := fields.FromVersions(c.cleared, versions)
	v = h.Value()
	return v, len(v.Bytes) <= cache.MaxValue
}

// Export encodes v as bytes for callers outside the node. A hash gets the form cache.FormHash if it
// fits. A collection that exceeds cache.MaxValue is returned unencoded.
func Export(v cache.Value) cache.Value {
	if v.Form != cache.FormCollection || IsOversized(&v) {
		return v
	}
	if KindOf(&v) == Hash {
		if c, err := Of(v, cache.Stamp{}); err == nil {
			if flat, ok := c.Flat(); ok {
				return flat
			}
		}
	}
	return v.Encoded()
}

// IsOversized reports whether v exceeds cache.MaxValue, which only values in a database can. Such a
// value does not fit into a single record or network frame.
func IsOversized(v *cache.Value) bool {
	if c, ok := v.Held.(*Collection); ok {
		return c.plain && c.Size() > cache.MaxValue
	}
	return len(v.Bytes) > cache.MaxValue
}

// ErrOversized is returned when an oversized value (see IsOversized) would have to be encoded.
var ErrOversized = fmt.Errorf("%w: the value exceeds %d MiB; use a Redis client", cache.ErrTooLarge, cache.MaxValue>>20)
