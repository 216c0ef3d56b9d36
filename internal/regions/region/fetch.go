// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"context"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Asks reports whether a miss may be fetched from at least one auxiliary.
func (r *Region) Asks() bool {
	for _, b := range r.aux.bindings() {
		if Asks(b.Kind, b.Filters) {
			return true
		}
	}
	return false
}

// Fetch looks up a key in the auxiliaries whose settings allow it, in the order of the ccf file. It
// returns the first element found and its origin (FromDisk, FromRemote or FromLateral). An error is
// returned only if no element was found.
func (r *Region) Fetch(ctx context.Context, key string) (e cache.Element, from cache.Origin, ok bool, err error) {
	return r.fetch(ctx, key, true)
}

// FetchFromTiers looks up a key in the disks and remote tiers, without asking peers. See Fetch for
// the results.
func (r *Region) FetchFromTiers(ctx context.Context, key string) (e cache.Element, from cache.Origin, ok bool, err error) {
	return r.fetch(ctx, key, false)
}

// A TierError reports that a tier could not be queried, so the key may exist even though it was not
// found.
type TierError struct{ Err error }

func (e TierError) Error() string { return e.Err.Error() }
func (e TierError) Unwrap() error { return e.Err }

func (r *Region) fetch(ctx context.Context, key string, peers bool) (e cache.Element, from cache.Origin, ok bool, err error) {
	var ofPeers, ofTiers error
	for _, b := range r.aux.bindings() {
		isPeer := b.Kind == cache.Lateral
		if !Asks(b.Kind, b.Filters) || (isPeer && !peers) {
			continue
		}
		e, ok, err := b.Aux.Fetch(ctx, r.settings.Name, key)
		switch {
		// A backing tier applies range removals itself, so only compare with the stamp in memory.
		case ok && b.Backing != nil:
			rec, _ := r.mem.Lookup(key)
			if !e.Stamp.Before(rec.Stamp) {
				return e, cache.FromRemote, true, nil
			}
		case ok && (isPeer || r.isCurrent(&e)):
			return e, originOf[b.Kind], true, nil
		case err == nil:
		case isPeer:
			ofPeers = err
		default:
			ofTiers = TierError{err}
		}
	}
	return cache.Element{}, 0, false, cmp.Or(ofTiers, ofPeers)
}

var originOf = map[cache.Kind]cache.Origin{
	cache.Disk:       cache.FromDisk,
	cache.RemoteTier: cache.FromRemote,
	cache.Lateral:    cache.FromLateral,
}

// isCurrent reports whether an element from a disk or remote tier is still valid: memory has no
// newer version, and no range tombstone covers it. The check is needed because some range
// tombstones exist only in memory.
func (r *Region) isCurrent(e *cache.Element) bool {
	if !r.mode.Replicated() {
		return true
	}
	rec, ok := r.mem.Lookup(e.Key)
	tags := ""
	if e.Attr != nil {
		tags = e.Attr.Tags
	}
	return !(ok && e.Stamp.Before(rec.Stamp)) && !r.Merge().Covers(e.Key, tags, e.Stamp)
}

// SpoolAll writes the live elements in memory to the disks, regardless of DiskUsagePattern, and returns
// how many it queued. It is used at shutdown (JCS: CompositeCache.dispose), and to repopulate a
// disk that has lost data.
//
// before is called for each element with the size of its key and value, and stops the pass by
// returning false. It runs with no lock held, so it may block. The temporary list of keys takes 16
// bytes per element.
func (r *Region) SpoolAll(before func(bytes int) bool) (kept int) {
	live, _, _ := r.mem.Counts()
	keys := make([]string, 0, live)
	r.mem.Each(func(rec store.Record) bool {
		if rec.State == cache.Live {
			keys = append(keys, rec.Key)
		}
		return true
	})
	// Sort the keys, so that the B-tree on disk writes each of its pages once instead of once per
	// batch.
	slices.Sort(keys)
	for _, key := range keys {
		hash := r.mem.Hash(key)
		r.mem.Lock(hash)
		rec, ok := r.mem.Peek(key, hash)
		r.mem.Unlock(hash)
		if !ok || rec.State != cache.Live {
			continue
		}
		if !before(len(key) + rec.Value.Size()) {
			break
		}
		r.mem.Lock(hash)
		// Look the key up again. It may have been removed while the shard was unlocked, and must
		// not be written to disk after its removal.
		rec, ok = r.mem.Peek(key, hash)
		if ok {
			handed := r.aux.sendToDisks(&rec, func(b *Binding) bool {
				return b.Kind == cache.Disk && rec.Attr.Spool && (b.UseDisk || !b.DiskUpdate)
			})
			if handed {
				kept++
			}
		}
		r.mem.Unlock(hash)
	}
	return kept
}

// IsOnlyOnDisk reports whether an element read from disk is still valid and its key has no entry in
// memory.
func (r *Region) IsOnlyOnDisk(e *cache.Element) bool {
	_, _, known := r.lookup(e.Key)
	return !known && r.isCurrent(e)
}

// IncludedInScan reports whether a scan should return the key of an element read from disk. It
// should if the key is live in memory, or if memory has no entry for the key and the element is
// still valid. A key that is live in memory must be included because a get may have loaded it after
// the scan of memory (store.Table.Since) passed its stamp.
func (r *Region) IncludedInScan(now int64, e *cache.Element) bool {
	rec, _, known := r.lookup(e.Key)
	if known {
		return rec.Live(now)
	}
	return r.isCurrent(e)
}
