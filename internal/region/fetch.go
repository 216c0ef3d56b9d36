// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"context"
	"slices"

	"lateral/cache"
)

// Asks reports whether a miss may go to any auxiliary at all.
func (r *Region) Asks() bool {
	for i := range r.settings.Auxiliaries {
		if b := &r.settings.Auxiliaries[i]; Asks(b.Kind, b.Gates) {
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
	for i := range r.settings.Auxiliaries {
		b := &r.settings.Auxiliaries[i]
		isPeer := b.Kind == cache.Lateral
		if !Asks(b.Kind, b.Gates) || (isPeer && !peers) {
			continue
		}
		e, ok, err := b.Aux.Fetch(ctx, r.settings.Name, key)
		switch {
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
	hash := hashOf(e.Key, r.seed)
	r.mem.lock(hash)
	rec, ok := r.mem.peek(e.Key, hash)
	r.mem.unlock(hash)
	tags := ""
	if e.Attr != nil {
		tags = e.Attr.Tags
	}
	return !(ok && e.Stamp.Before(rec.Stamp)) && r.ranges.verdictOn(e.Key, tags, e.Stamp) == keep
}

// Keep hands the disks what memory holds, whatever their pattern: before the node ends (JCS:
// CompositeCache.dispose), and where they lack it. It does so in the order of keys: a tree on disk then writes each of its
// pages once, and not once for every batch. before is asked about each element,
// with the bytes of its key and value; false ends it. No lock is held meanwhile, so
// it may wait. The list of keys takes 16 bytes for each element. It returns how many the disks were handed.
func (r *Region) Keep(before func(bytes int) bool) (kept int) {
	live, _, _ := r.mem.size()
	keys := make([]string, 0, live)
	r.mem.each(func(rec record) bool {
		if rec.State == cache.Live {
			keys = append(keys, rec.Key)
		}
		return true
	})
	slices.Sort(keys)
	for _, key := range keys {
		hash := hashOf(key, r.seed)
		r.mem.lock(hash)
		rec, ok := r.mem.peek(key, hash)
		r.mem.unlock(hash)
		if !ok || rec.State != cache.Live {
			continue
		}
		if !before(len(key) + rec.Value.Size()) {
			break
		}
		r.mem.lock(hash)
		rec, ok = r.mem.peek(key, hash) // it may be gone by now, and its removal on disk
		if ok {
			handed := r.handToDisks(&rec, func(b *Binding) bool {
				return b.Kind == cache.Disk && rec.Attr.Spool && (b.UseDisk || !b.DiskUpdate)
			})
			if handed {
				kept++
			}
		}
		r.mem.unlock(hash)
	}
	return kept
}
