// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
)

// A localTier is a disk tier that can be read synchronously. Look returns immediately for a key
// that the disk does not hold.
type localTier interface {
	Look(key string) (cache.Element, cache.KnownState)
}

// reload reads an element from disk into memory before a put that depends on it, and refreshes w.
// Without this, a peer's partial change would be mistaken for the whole collection and overwrite it
// on disk. The shard stays locked throughout, because the element would otherwise be evicted again
// immediately. The caller evicts afterwards.
func (r *Region) reload(c *cache.Command, w *store.Write) {
	if !r.dependsOnDiskCopy(c) {
		return
	}
	e, found := r.diskCopy(c.Key)
	if !found {
		return
	}
	rec := store.Record{Element: e, Shared: r.mode.Replicated()}
	rec.Attr = r.attrs.Of(e.Attr)
	if store.IsCollection(&e.Value) {
		members, err := collection.Of(e.Value, e.Stamp)
		if err != nil {
			return
		}
		rec.Value = members.Cut(r.Merge().RemovedUpTo(e.Key, e.Attr.Tags)).Value()
	}
	if rec.Shared {
		r.Merge().UpdateDigest(&store.Record{}, &rec)
	}
	r.journal.stored(&rec)
	r.mem.Store(rec, w.Hash, w.Now)
	r.beginWrite(w, w.Now, c.Key, w.Hash)
}

// dependsOnDiskCopy reports whether a put needs the key's existing value: it is a PutIfAbsent, or a
// peer's change to a replicated collection or hash.
func (r *Region) dependsOnDiskCopy(c *cache.Command) bool {
	if c.Op == cache.PutIfAbsent {
		return true
	}
	if !r.mode.Replicated() || !merge.FromPeer(c.Origin) {
		return false
	}
	return collection.KindOf(&c.Value) != collection.None
}

// diskCopy returns the key's live element from the first disk that holds one not covered by a range
// tombstone.
func (r *Region) diskCopy(key string) (e cache.Element, found bool) {
	for i := range r.settings.Auxiliaries {
		disk, ok := r.settings.Auxiliaries[i].Aux.(localTier)
		if !ok {
			continue
		}
		e, state := disk.Look(key)
		if state == cache.KnownLive && !r.Merge().Covers(key, e.Attr.Tags, e.Stamp) {
			return e, true
		}
	}
	return e, false
}

// Deny strips from a peer's element whatever has been removed on this node, taking the region's
// disks into account. See merge.Layer.Deny for the parameters and results.
func (r *Region) Deny(now int64, e *cache.Element, had func(cache.Stamp) bool, known int64) (denial cache.Change, denied bool) {
	return r.Merge().Deny(now, e, had, known, func(key string) bool {
		_, found := r.diskCopy(key)
		return found
	})
}
