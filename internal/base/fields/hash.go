// SPDX-License-Identifier: Apache-2.0

package fields

import (
	"cmp"
	"errors"
	"fmt"
	"iter"
	"slices"
	"sort"
	"strings"
	"time"

	"lateral/internal/base/cache"
)

const (
	// MaxFields is the maximum number of fields in a hash. It bounds the decoder's allocations: a
	// field can be encoded in two bytes, but takes eighty in memory.
	MaxFields = 1 << 16
	// MaxRemoved is how many removed fields a hash remembers.
	MaxRemoved = 1024
)

// keepRemoved is how long the tombstone of a field is kept. A peer may be partitioned for that long
// (region.DefaultRetention) and then send the field's old value, which the tombstone must override.
const keepRemoved = 24 * time.Hour

// ErrHash is wrapped by the errors for bytes that are not a valid hash.
var ErrHash = errors.New("not a hash")

// A Hash is a decoded hash. The zero Hash is empty.
type Hash struct {
	// floor is the stamp of the last removal or replacement of the whole key, or zero. Fields with
	// a stamp up to floor belong to an earlier hash under the key, and are dropped.
	floor  cache.Stamp
	fields []field // ascending by name
	// live is the number of fields that have a value.
	live int
}

// A field is one entry of a hash, or its tombstone if gone is set. A zero stamp marks a field
// changed by the write in progress.
type field struct {
	name, value string
	stamp       cache.Stamp
	gone        bool
}

// above reports whether the field has a value that was written after the given stamp. A field
// changed by the write in progress counts as later than any stamp.
func (f *field) above(floor cache.Stamp) bool {
	return !f.gone && (f.stamp.IsZero() || floor.Time < f.stamp.Time)
}

// search returns the index of the named field, or the index at which to insert it.
func (h *Hash) search(name string) (i int, found bool) {
	i = sort.Search(len(h.fields), func(i int) bool { return h.fields[i].name >= name })
	return i, i < len(h.fields) && h.fields[i].name == name
}

// Len counts the fields that have a value.
func (h *Hash) Len() int { return h.live }

// Get returns the value of a field.
func (h *Hash) Get(name string) (value string, ok bool) {
	i, ok := h.search(name)
	if !ok || h.fields[i].gone {
		return "", false
	}
	return h.fields[i].value, true
}

// Stamp returns the stamp of a field's last write or removal. It is zero if the hash has no record
// of the field, or the field was changed since the hash was decoded.
func (h *Hash) Stamp(name string) cache.Stamp {
	i, ok := h.search(name)
	if !ok {
		return cache.Stamp{}
	}
	return h.fields[i].stamp
}

// All returns an iterator over the fields that have a value, sorted by name.
func (h *Hash) All() iter.Seq2[string, string] {
	return func(yield func(string, string) bool) {
		for i := range h.fields {
			if f := &h.fields[i]; !f.gone && !yield(f.name, f.value) {
				return
			}
		}
	}
}

// Set writes a field, and reports whether it had no value before. It fails with cache.ErrTooLarge
// if the hash is full.
func (h *Hash) Set(name, value string) (fresh bool, err error) {
	i, ok := h.search(name)
	switch {
	case ok:
		fresh = h.fields[i].gone
	case len(h.fields) >= MaxFields:
		return false, fmt.Errorf("%w: a hash with more than %d fields", cache.ErrTooLarge, MaxFields)
	default:
		fresh = true
		h.fields = slices.Insert(h.fields, i, field{})
	}
	if fresh {
		h.live++
	}
	h.fields[i] = field{name: name, value: value}
	return fresh, nil
}

// Remove deletes a field, and reports whether it had a value. If traced is true, it leaves a
// tombstone, so that merging cannot bring an older value back. Set traced for hashes that are
// replicated.
func (h *Hash) Remove(name string, traced bool) bool {
	i, ok := h.search(name)
	if !ok || h.fields[i].gone {
		return false
	}
	h.live--
	if !traced {
		h.fields = slices.Delete(h.fields, i, i+1)
		return true
	}
	h.fields[i] = field{name: name, gone: true}
	return true
}

// Renew prepares a hash for storing under another key. It discards what the hash knows about
// earlier removals (its floor and its tombstones), and marks all fields as newly written.
func (h *Hash) Renew() {
	h.floor = cache.Stamp{}
	h.fields = slices.DeleteFunc(h.fields, func(f field) bool { return f.gone })
	for i := range h.fields {
		h.fields[i].stamp = cache.Stamp{}
	}
}

// Clone returns a hash that can be changed without changing h.
func (h *Hash) Clone() Hash { return Hash{h.floor, slices.Clone(h.fields), h.live} }

// A Version is the last write or removal of a field.
type Version struct {
	Name, Value string
	Stamp       cache.Stamp
	Removed     bool
}

// Versions returns the state that replicas merge. floor is the stamp of the last removal or
// replacement of the whole key, and versions lists all fields, including the removed ones.
func (h *Hash) Versions() (floor cache.Stamp, versions []Version) {
	for _, f := range h.fields {
		versions = append(versions, Version{f.name, f.value, f.stamp, f.gone})
	}
	return h.floor, versions
}

// FromVersions builds a hash from a floor and up to MaxFields versions, in any order. It is the
// inverse of [Hash.Versions]. If a field has several versions, the newest is used.
func FromVersions(floor cache.Stamp, versions []Version) Hash {
	h := Hash{floor: floor, fields: make([]field, len(versions))}
	for i, v := range versions {
		h.fields[i] = field{v.Name, v.Value, v.Stamp, v.Removed}
	}
	slices.SortFunc(h.fields, func(a, b field) int { return cmp.Or(strings.Compare(a.name, b.name), b.stamp.Compare(a.stamp)) })
	h.fields = slices.CompactFunc(h.fields, func(a, b field) bool { return a.name == b.name })
	h.compact(floor)
	return h
}

// compact drops the entries that are no longer needed, and recounts h.live. These are:
//   - fields from before the last removal of the whole key (h.floor)
//   - tombstones that are more than keepRemoved older than the stamp newest
//   - the oldest tombstones beyond MaxRemoved
func (h *Hash) compact(newest cache.Stamp) {
	horizon := newest.UnixMilli() - keepRemoved.Milliseconds()
	removed, current := 0, 0
	for current < len(h.fields) && h.fields[current].above(h.floor) {
		current++
	}
	// Fast path for most writes: there are no tombstones and no outdated fields.
	if h.live = current; current == len(h.fields) {
		return
	}
	h.fields = slices.DeleteFunc(h.fields, func(f field) bool {
		if !f.stamp.IsZero() && (f.stamp.Compare(h.floor) <= 0 || f.gone && f.stamp.UnixMilli() < horizon) {
			return true
		}
		if f.gone {
			removed++
		}
		return false
	})
	if removed > MaxRemoved {
		h.dropOldestTombstones(removed - MaxRemoved)
	}
	h.live = 0
	for i := range h.fields {
		if !h.fields[i].gone {
			h.live++
		}
	}
}

// dropOldestTombstones drops the n oldest tombstones. Ties are broken by name, so that every
// replica drops the same ones.
func (h *Hash) dropOldestTombstones(n int) {
	var old []field
	for _, f := range h.fields {
		if f.gone && !f.stamp.IsZero() {
			old = append(old, f)
		}
	}
	slices.SortFunc(old, func(a, b field) int { return cmp.Or(a.stamp.Compare(b.stamp), strings.Compare(a.name, b.name)) })
	drop := map[string]bool{}
	for _, f := range old[:min(n, len(old))] {
		drop[f.name] = true
	}
	h.fields = slices.DeleteFunc(h.fields, func(f field) bool { return f.gone && drop[f.name] })
}
