// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"context"
	"slices"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// Asks reports whether a miss may go to any auxiliary at all.
func (r *Region) Asks() bool {
	for _, b := range r.aux.bindings() {
		if Asks(b.Kind, b.Filters) {
			return true
		}
	}
	return false
}

// Fetch takes a miss to the auxiliaries in the order of the ccf, as far as
// their settings allow. It returns the first element found and where it was
// (FromDisk, FromRemote or FromLateral), and an error only if none was found.
func (r *Region) Fetch(ctx context.Context, key string) (e cache.Element, from cache.Origin, ok bool, err error) {
	return r.fetch(ctx, key, true)
}

// FetchFromTiers is Fetch without the peers.
func (r *Region) FetchFromTiers(ctx context.Context, key string) (e cache.Element, from cache.Origin, ok bool, err error) {
	return r.fetch(ctx, key, false)
}

// A TierError says that a tier could not be asked, so the key may exist.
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
		case ok && b.Backing != nil: // it knows itself which removals of many keys concern it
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

// isCurrent reports whether an element from a disk or a remote tier is not older than what the
// region knows. Some range tombstones exist only in memory.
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

// Keep hands the disks what memory holds, whatever their pattern: before the node ends (JCS:
// CompositeCache.dispose), and where they lack it. It does so in the order of keys: a tree on disk then writes each of its
// pages once, and not once for every batch. before is asked about each element,
// with the bytes of its key and value; false ends it. No lock is held meanwhile, so
// it may wait. The list of keys takes 16 bytes for each element. It returns how many the disks were handed.
func (r *Region) Keep(before func(bytes int) bool) (kept int) {
	live, _, _ := r.mem.Counts()
	keys := make([]string, 0, live)
	r.mem.Each(func(rec store.Record) bool {
		if rec.State == cache.Live {
			keys = append(keys, rec.Key)
		}
		return true
	})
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
		rec, ok = r.mem.Peek(key, hash) // it may be gone by now, and its removal on disk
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

// Beside reports whether an element on disk is valid and its key is not in memory.
func (r *Region) Beside(e *cache.Element) bool {
	_, _, known := r.lookup(e.Key)
	return !known && r.isCurrent(e)
}

// Lists reports whether a scan returns the key of an element on disk: it is valid and not in memory,
// or the key is live there. A get may have brought it since Since has passed its time.
func (r *Region) Lists(now int64, e *cache.Element) bool {
	rec, _, known := r.lookup(e.Key)
	if known {
		return rec.Live(now)
	}
	return r.isCurrent(e)
}
