// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/mutant"
	"lateral/internal/store/collection"
)

// A localTier is a disk, which answers at once for a key that it does not have.
type localTier interface {
	Look(key string) (cache.Element, cache.KnownState)
}

// recall brings an element back from a disk before a put that depends on it. Otherwise a peer's
// change would pass for the whole collection, and replace it on the disk. The shard stays locked,
// since the element would be evicted again at once; the caller evicts afterwards.
func (r *Region) recall(c *cache.Command, w *write) {
	if !r.dependsOnDiskCopy(c) {
		return
	}
	e, found := r.diskCopy(c.Key)
	if !found {
		return
	}
	rec := record{Element: e, shared: r.mode.Replicated()}
	rec.Attr = r.attributes(e.Attr)
	if isCollection(&e.Value) {
		members, err := collection.Of(e.Value, e.Stamp)
		if err != nil {
			return
		}
		rec.Value = members.Cut(r.ranges.newestOver(e.Key, e.Attr.Tags)).Value()
	}
	if rec.shared {
		r.updateDigest(&record{}, &rec)
	}
	r.journalStore(&rec)
	r.mem.store(rec, w.hash, w.now)
	w.beginCommand(r, w.now, c, w.hash)
}

func (r *Region) dependsOnDiskCopy(c *cache.Command) bool {
	if c.Op == cache.PutIfAbsent {
		return true
	}
	if !r.mode.Replicated() || !fromPeer(c.Origin) || mutant.Off(mutant.ChangeMergesWithDiskCopy) {
		return false
	}
	return collection.KindOf(&c.Value) != collection.None
}

// diskCopy returns the live element of a key that memory has no entry for.
func (r *Region) diskCopy(key string) (e cache.Element, found bool) {
	for i := range r.settings.Auxiliaries {
		disk, ok := r.settings.Auxiliaries[i].Aux.(localTier)
		if !ok {
			continue
		}
		e, state := disk.Look(key)
		if state == cache.KnownLive && r.ranges.verdictOn(key, e.Attr.Tags, e.Stamp) == keep {
			return e, true
		}
	}
	return e, false
}
