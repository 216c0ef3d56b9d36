// SPDX-License-Identifier: Apache-2.0

package journal

import (
	"lateral/internal/base/cache"
	"lateral/internal/base/valuecodec"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// AnnouncedSize returns the total size of a value that is split over several records, if c is the
// first of those records. Otherwise it returns 0.
func AnnouncedSize(kind byte, c *cache.Change) int {
	size, first := changelog.FirstPart(c.Hash)
	if kind != Effect || !first {
		return 0
	}
	return size
}

// maxUncountedPatch is the length up to which a patched string costs little more than any other key.
const maxUncountedPatch = 512

// EffectCost returns the size of the string that Replay would allocate for a patch or a copy. Such
// a record is short however long its result is: SETRANGE at an offset of 100 MB takes a few bytes
// in the log. The cost is 0 for any other record, and for a patch whose result is short.
func (d *Dataset) EffectCost(c *cache.Change) int {
	if region, key, copies := changelog.SourceOf(c); copies {
		return d.Copies.stringLength(region, key)
	}
	if c.Element.Value.Form != changelog.FormPatch {
		return 0
	}
	patch := valuecodec.Reader{Rest: c.Element.Value.Bytes}
	length := int(min(patch.Uvarint(), changelog.MaxString))
	if length <= maxUncountedPatch {
		return 0
	}
	return d.measure(c.Element.Key, func(at *store.Cursor) int { return at.PatchCost(length) })
}

// stringLength returns the length of the string stored under key. It returns 0 for an absent key
// and for a collection, because a copy of a collection shares its members.
func (cs *Copies) stringLength(region, key string) int {
	if cs == nil {
		return 0
	}
	d := cs.Dataset(region)
	if d == nil {
		return 0
	}
	return d.measure(key, func(at *store.Cursor) int {
		if !at.Live() || at.Entry.Form() != cache.FormBytes {
			return 0
		}
		return len(at.Entry.Bytes())
	})
}

// measure calls size with a cursor at key, while the key's shard is locked.
func (d *Dataset) measure(key string, size func(at *store.Cursor) int) int {
	var at store.Cursor
	hash := d.Table.Hash(key)
	d.Table.Lock(hash)
	defer d.Table.Unlock(hash)
	at.Seek(d.Table, key, hash)
	return size(&at)
}
