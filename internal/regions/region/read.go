// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Get returns a live element from memory.
func (r *Region) Get(now int64, key string) (e cache.Element, found bool) {
	if !r.mayHaveVariants(key) {
		return r.mem.Get(now, key)
	}
	e, found = r.mem.Get(now, r.StoredKey(key))
	if found && e.Key != key {
		e.Key = strings.Clone(key) // Without the copy, every caller's key would escape to the heap.
	}
	return e, found
}

// Stored returns the element that memory or a disk holds under exactly this key, ignoring other
// encodings of a Java object key. The element may have expired. The call does not count as an
// access.
func (r *Region) Stored(key string) (cache.Element, bool) {
	rec, known := r.mem.Lookup(key)
	if known && rec.State == cache.Live {
		return rec.Element, true
	}
	e, found := r.diskCopy(key)
	return e, found && r.isCurrent(&e)
}

// Len counts the elements in memory; see store.Table.Len.
func (r *Region) Len() int { return r.mem.Len() }

// Read is the fast way to get a value of cache.FormBytes: it returns the value without building a
// cache.Element. If result is store.UseGet, the caller must use Get instead.
func (r *Region) Read(now int64, key string) (bytes string, held any, result store.Lookup) {
	if r.mayHaveVariants(key) {
		return "", nil, store.UseGet
	}
	return r.mem.Borrow(now, key, nil)
}

// Peek returns a live element from memory without recording an access or a miss.
func (r *Region) Peek(now int64, key string) (cache.Element, bool) { return r.mem.PeekLive(now, key) }

// Lookup returns the region's entry for a key in any state, or a range tombstone if key is a
// cache.FloorKey. shared reports whether the digest counts the key.
func (r *Region) Lookup(key string) (e cache.Element, shared bool) {
	rec, isRange, ok := r.lookup(key)
	if isRange {
		return rec.Element, ok
	}
	return rec.Element, ok && !rec.SharedStamp().IsZero()
}

func (r *Region) lookup(key string) (rec store.Record, isRange, ok bool) {
	if op, name, ok := cache.SplitFloor(key); ok {
		e, found := r.Merge().Range(op, name)
		return store.Record{Element: e}, true, found
	}
	rec, ok = r.mem.Lookup(key)
	return rec, false, ok
}

// NoteAuxHit counts an element that a miss found in an auxiliary.
func (r *Region) NoteAuxHit() { r.count.auxHits.Add(1) }
