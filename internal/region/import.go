// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/store/collection"
)

// ImportMarker is the key of the element that a region has while an import rewrites it (package bulk). It is
// cache.GroupKey("lateral", "import").
const ImportMarker = "\x00g\x07lateralimport"

// Marked reports whether the region has the ImportMarker. It costs one load.
func (r *Region) Marked() bool { return r.mem.marked.Load() }

// Evictable returns the part of Memory that the Budget may evict.
func (r *Region) Evictable() (bytes int64) {
	all := r.mem.hasCopies || r.Overflowed()
	for i := range r.mem.shards {
		s := &r.mem.shards[i]
		s.mu.RLock()
		if all {
			bytes += s.tally.live + s.tally.spare
		} else {
			bytes += s.tally.volatileBytes + min(s.tally.spare, int64(s.tally.volatile)*ownAttrWeight)
		}
		s.mu.RUnlock()
	}
	return bytes
}

// Stored returns a value as a region holds it after a put at a time. It uses up the edit of a collection.
func Stored(v cache.Value, now int64) cache.Value {
	edit, isEdit := v.Held.(*collection.Edit)
	if !isEdit {
		return v
	}
	stamp := cache.StampAt(now, 1)
	if flat, ok := edit.Flat(stamp, false, true); ok {
		return flat
	}
	return edit.Commit(edit.Base(), stamp, 0).Collect().Value()
}

// EntryWeight returns what a stored value counts against the Budget. ownLife says that the element shares
// its lifetime with no other.
func EntryWeight(key string, v *cache.Value, ownLife bool) int64 {
	weight := slotWeight + Weight(key, v)
	if ownLife {
		weight += ownAttrWeight // by reweigh
	}
	if ownLife && v.Form != cache.FormBytes {
		weight += ownAttrWeight // by the entry, which has a LifeFrom
	}
	return weight
}

// IsVolatile reports whether an element has a lifetime.
func IsVolatile(a *cache.Attributes) bool { return isVolatile(a) }
