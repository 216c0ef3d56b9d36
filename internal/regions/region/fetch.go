// SPDX-License-Identifier: Apache-2.0

package region

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/loads"
	"lateral/internal/storage/store"
)

// Asks reports whether a miss may be fetched from at least one auxiliary.
func (r *Region) Asks() bool {
	for _, b := range r.aux.bindings {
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
	for _, b := range r.aux.bindings {
		isPeer := b.Kind == cache.Lateral
		if !Asks(b.Kind, b.Filters) || (isPeer && !peers) {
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

// Fill caches a value that was loaded after ticket t was taken, and reports whether it was stored.
// The value is rejected if the key has been invalidated since then, if the key is held (see Hold),
// if the memory budget admits no more, or if version is not 0 and a newer source version is known
// (see loads.VersionValue). A fill is not a write: it is not sent to peers, it invalidates no tickets,
// and in a replicated region any write by a peer replaces it, regardless of stamps.
//
// c holds Key, Value and Attr. A value fetched from an auxiliary also has a Stamp and one of these
// origins:
//
//   - FromLateral: a replicated region merges the value and ignores the ticket. An invalidated
//     region caches it only if the key was not invalidated within Settings.Quiet, because the peer
//     may not yet have received a removal that this node has applied.
//   - FromDisk: the disk receives every removal, so checking the ticket is enough. A replicated
//     region never caches the value: like all replicas it keeps the elements with the largest
//     stamps in memory, and this element is not among them.
//   - FromRemote: the tier reports every change after a fetch, so checking the ticket is enough. A
//     replicated region then merges the value.
//
// Fill returns an error if the key or value exceeds a limit.
func (r *Region) Fill(now int64, c cache.Command, version uint64, t loads.Ticket) (stored bool, err error) {
	c.Op = cache.Put
	if c.Origin == cache.Application {
		c.Origin = cache.LocalOnly
	}
	err = store.Check(&c)
	if err != nil {
		return false, fmt.Errorf("fill in region %s: %w", r.settings.Name, err)
	}
	if r.mode.Replicated() && isForeign(&c) {
		if c.Origin == cache.FromDisk {
			return false, nil
		}
		if c.Stamp.Time <= r.Merge().Stable() {
			// Tombstones as old as this version may already be purged. So the key may have been
			// removed without a trace while the fetch was in flight.
			return false, nil
		}
		if c.Origin == cache.FromRemote {
			return r.fillReplica(now, &c, t), nil
		}
		r.put(now, &c)
		return true, nil
	}
	hasRoom := r.mem.Budget().Admit()
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	// Check the ticket and store under the same lock, so that no invalidation can come in between.
	admitted := hasRoom && r.admitFill(now, &c, version, hash, t)
	if admitted {
		_, stored = r.putLocked(now, &c, hash)
	}
	r.mem.Unlock(hash)
	if !stored {
		r.count.rejected.Add(1)
		return false, nil
	}
	r.count.fills.Add(1)
	r.mem.Evict()
	return true, nil
}

// fillReplica merges a value from a remote tier into a replicated region. This does not count as a
// change of the key (see Generation). The value is rejected if the key changed after ticket t was
// taken, because the value may then be older than a version that has since been evicted.
func (r *Region) fillReplica(now int64, c *cache.Command, t loads.Ticket) (stored bool) {
	hash := r.mem.Hash(c.Key)
	r.mem.Lock(hash)
	if !r.invalidations.IsStale(hash, t) {
		_, stored = r.putLocked(now, c, hash)
	}
	r.mem.Unlock(hash)
	r.mem.Evict()
	return stored
}

// admitFill reports whether a loaded value may be cached and, if so, records its source version.
// The shard must be locked.
func (r *Region) admitFill(now int64, c *cache.Command, version, hash uint64, t loads.Ticket) bool {
	if r.Held(c.Key) {
		return false
	}
	if r.invalidations.IsStale(hash, t) {
		return false
	}
	tooSoon := isForeign(c) && merge.FromPeer(c.Origin) && t.LastInvalidated() != 0 && now-t.LastInvalidated() <= r.settings.Quiet.Milliseconds()
	if tooSoon {
		return false
	}
	return version == 0 || r.versions.Raise(now, c.Key, version)
}

// Removals returns a counter that increases with each removal of key, by this node or a peer; see
// loads.Invalidations.Removals.
func (r *Region) Removals(key string) uint64 { return r.invalidations.Removals(r.mem.Hash(key)) }

// Generation returns a counter that increases with each put, removal and TTL change of key, whether
// or not the key is in memory. Changes to other keys may increase it too. It returns 0 in a region
// without tiers.
func (r *Region) Generation(key string) uint64 {
	if !r.tiered {
		return 0
	}
	return r.invalidations.Generation(r.mem.Hash(key))
}

func (r *Region) invalidateAll(now int64) { r.invalidations.AddAll(r.mem, now) }

// Ticket returns a ticket for key. Call it before loading the value.
func (r *Region) Ticket(key string) loads.Ticket { return r.invalidations.Ticket(r.mem.Hash(key)) }
