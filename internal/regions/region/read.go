// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
	"lateral/internal/storage/collection"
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

// ReadsNeedNoClock reports whether Read may be called with now=0. That saves reading the clock, which takes
// as long as the lookup itself.
func (r *Region) ReadsNeedNoClock() bool { return r.timeless }

// Read is the fast way to get a value of cache.FormBytes: it returns the value without building a
// cache.Element. If result is store.UseGet, the caller must use Get instead.
func (r *Region) Read(now int64, key string) (bytes string, held any, result store.Lookup) {
	if r.mayHaveVariants(key) {
		return "", nil, store.UseGet
	}
	return r.mem.Borrow(now, key, nil)
}

// Peek returns a live element from memory without recording an access or a miss. It suits callers
// that have already counted their miss.
func (r *Region) Peek(now int64, key string) (cache.Element, bool) {
	e, _ := r.Lookup(key)
	if e.Attr == nil || e.State != cache.Live || e.Attr.Expired(e.Stamp.UnixMilli(), e.Accessed, now) {
		return e, false
	}
	exists := collection.DropExpired(&e, now)
	return e, exists
}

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

// matching executes Keys and GetMatching. pattern is a regular expression that must match the whole
// key (JCS: KeyMatcherPatternImpl).
func (r *Region) matching(now int64, op cache.Op, pattern string) (cache.Reply, error) {
	matches, err := cache.KeyPattern(pattern)
	if err != nil {
		return cache.Reply{}, fmt.Errorf("%s in %s: %w", op, textfmt.Region(r.settings.Name), err)
	}
	var rep cache.Reply
	r.mem.Each(func(rec store.Record) bool {
		switch {
		case !rec.Live(now) || (!isJavaObjectKey(rec.Key) && !matches(rec.Key)) || collection.Over(&rec.Value, now):
		case op == cache.GetMatching:
			collection.DropExpired(&rec.Element, now)
			rep.Elements = append(rep.Elements, rec.Element)
		default:
			rep.Keys = append(rep.Keys, rec.Key)
		}
		return true
	})
	// Match Java object keys only now, because decoding them is too slow to do under a shard lock.
	unwanted := func(key string) bool { return isJavaObjectKey(key) && !matches(key) }
	rep.Keys = slices.DeleteFunc(rep.Keys, unwanted)
	rep.Elements = slices.DeleteFunc(rep.Elements, func(e cache.Element) bool { return unwanted(e.Key) })
	slices.Sort(rep.Keys)
	slices.SortFunc(rep.Elements, func(a, b cache.Element) int { return cmp.Compare(a.Key, b.Key) })
	rep.Keys = slices.Compact(rep.Keys) // A pass over the table may yield a key twice.
	rep.Elements = slices.CompactFunc(rep.Elements, func(a, b cache.Element) bool { return a.Key == b.Key })
	rep.Count = len(rep.Keys) + len(rep.Elements)
	return rep, nil
}

// NoteAuxHit counts an element that a miss found in an auxiliary.
func (r *Region) NoteAuxHit() { r.count.auxHits.Add(1) }

// NewSnapshot prepares a snapshot of memory, which the caller must then take. If the region has
// tiers, the snapshot also includes the keys that hide a tier's copy.
func (r *Region) NewSnapshot(to store.Sink) *store.Snapshot {
	return r.mem.NewSnapshot(to, r.tiered.Load())
}
