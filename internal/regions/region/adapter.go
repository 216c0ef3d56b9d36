// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"

	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// A RegionAdapter wraps a region whose table is also written by a database engine. The region
// handles only the writes that the engine does not support. The engine reports its own changes
// through these methods, which update the tiers and the digest, and invalidate loads in progress
// (see Ticket).
type RegionAdapter struct{ Region *Region }

// NeedsChanges reports whether the engine must report its changes: the region has a tier, maintains
// its digest, or tracks invalidations for loads in progress.
func (r RegionAdapter) NeedsChanges() bool {
	return r.Region.tiered.Load() || r.Region.MergeIfBuilt().MaintainsDigest() || r.Region.invalidations.used()
}

// Generation returns a number that grows with each change of a key.
func (r RegionAdapter) Generation(key string) uint64 { return r.Region.Generation(key) }

// Cleared resets the digest. It must be called from store.Table.Reset, while the table is locked.
func (r RegionAdapter) Cleared() { r.Region.MergeIfBuilt().ResetDigest() }

// Removing must be called before the engine removes many keys.
func (r RegionAdapter) Removing(now int64, op cache.Op, name string, stamp cache.Stamp) {
	r.Region.invalidateAll(now)
	// Add a range tombstone, so that a tier's copies are not served while the removal is on its way
	// to the tier.
	if r.Region.tiered.Load() && r.Region.Merge() != nil {
		r.Region.Merge().AddRange(op, name, stamp)
	}
}

// Changed invalidates loads in progress and updates the tiers after the engine has made a change.
// For a single key, the caller holds the shard lock. e is the entry that a put wrote.
func (r RegionAdapter) Changed(now int64, kind cache.EventKind, origin cache.Origin, ch *cache.Change, e *store.Entry) {
	key, stamp := ch.Element.Key, ch.Element.Stamp
	if kind == cache.Removed {
		r.Region.invalidations.remove(r.Region.mem.Hash(key), now)
	} else if kind != cache.Expired {
		r.Region.invalidations.add(r.Region.mem.Hash(key), now)
	}
	if !r.Region.tiered.Load() {
		return
	}
	c := cache.Command{Op: cache.Put, Origin: origin, More: ch.More}
	switch kind {
	case cache.Written:
		rec := e.Record()
		r.Region.tiers.sendPut(&c, &rec, cache.Stamp{}, nil)
		r.Region.tiers.invalidateDiskCopies(&c, &rec)
	case cache.Removed:
		r.Region.tiers.sendRemoval(&c, ch.Op, strings.Clone(key), stamp)
	default:
		// The key expired or was evicted, so the disks must not serve it either.
		key = strings.Clone(key)
		r.Region.tiers.dropFromDisks(cache.Remove, key, stamp)
		if b := r.Region.tiers.backing(); b != nil && kind == cache.Evicted {
			b.Backing.Observe(cache.Put, cache.Element{Key: key, Stamp: stamp, State: cache.Forgotten}, origin)
		}
	}
}

// canSkipMergeLayer reports whether the region is a replicated RegionAdapter that has not needed
// its merge layer so far: the layer is not built, and there are no tiers or tombstones.
func (r *Region) canSkipMergeLayer() bool {
	if r.buildLayer == nil || r.MergeIfBuilt() != nil || r.tiered.Load() {
		return false
	}
	_, tombstones, _ := r.mem.Counts()
	return tombstones == 0
}

// Settle purges the tombstones that all nodes have received, and discards the digest if it has not
// been used recently.
func (r *Region) Settle(now int64) {
	if !r.canSkipMergeLayer() {
		r.Merge().Settle()
		r.Merge().DropIdleDigest(now)
	} else if stamp := r.flushed.Load(); stamp != nil && stamp.Time <= r.settings.Stable() {
		r.flushed.CompareAndSwap(stamp, nil)
	}
}

// Rewind forgets all recorded removals. It is called after the table has been emptied for a full
// sync.
func (r RegionAdapter) Rewind() {
	r.Region.flushed.Store(nil)
	r.Region.mem.Forgot().Store(0)
	r.Region.MergeIfBuilt().Rewind(0)
}

// ExpireDue removes expired hash fields and keys through the table's hooks. It is the housekeeping
// pass for a database (see RegionAdapter) that has no peers whose writes need merging. It calls
// pause between steps.
func (r *Region) ExpireDue(now int64, pause func()) {
	r.mem.ExpireFields(now, -1)
	r.count.shrunk.Add(uint64(r.mem.ExpireDue(now, pause)))
	r.mem.DropIdleTimeIndex(now)
}
