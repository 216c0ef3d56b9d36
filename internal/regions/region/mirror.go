// SPDX-License-Identifier: Apache-2.0

package region

import (
	"strings"

	"lateral/cache"
	"lateral/internal/storage/store"
)

// A RegionAdapter is a region whose table another engine writes too. The region then takes only what that engine has no
// notion of, and learns of its changes through these methods: for the tiers, the tickets and the digest.
type RegionAdapter struct{ Region *Region }

// Follows reports whether anything depends on the changes at present.
func (r RegionAdapter) Follows() bool {
	return r.Region.tiered.Load() || r.Region.Built().Counting() || r.Region.invalidations.used()
}

// Generation returns a number that grows with each change of a key.
func (r RegionAdapter) Generation(key string) uint64 { return r.Region.Generation(key) }

// Cleared follows store.Table.Reset, under its locks.
func (r RegionAdapter) Cleared() { r.Region.Built().ResetDigest() }

// Removing precedes a removal of many keys.
func (r RegionAdapter) Removing(now int64, op cache.Op, name string, stamp cache.Stamp) {
	r.Region.invalidateAll(now)
	if r.Region.tiered.Load() && r.Region.Merge() != nil { // until a tier has the removal, its copies must not pass for current
		r.Region.Merge().AddRange(op, name, stamp)
	}
}

// Changed follows a change, under the lock of its key if it has one. e is the entry that a put has written.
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
		key = strings.Clone(key)
		r.Region.tiers.dropFromDisks(cache.Remove, key, stamp)
		if b := r.Region.tiers.backing(); b != nil && kind == cache.Evicted {
			b.Backing.Observe(cache.Put, cache.Element{Key: key, Stamp: stamp, State: cache.Forgotten}, origin)
		}
	}
}

// canSkipMergeLayer reports whether the region is a replicated mirror that has had no use for its merge layer.
func (r *Region) canSkipMergeLayer() bool {
	if r.buildLayer == nil || r.Built() != nil || r.tiered.Load() {
		return false
	}
	_, tombstones, _ := r.mem.Counts()
	return tombstones == 0
}

// Settle drops the tombstones that all nodes have, and a digest that has not been wanted for a while.
func (r *Region) Settle(now int64) {
	if !r.canSkipMergeLayer() {
		r.Merge().Settle()
		r.Merge().Rest(now)
	} else if stamp := r.flushed.Load(); stamp != nil && stamp.Time <= r.settings.Stable() {
		r.flushed.CompareAndSwap(stamp, nil)
	}
}

// Rewind forgets all removals, when the table of a mirror has been emptied for a refill.
func (r RegionAdapter) Rewind() {
	r.Region.flushed.Store(nil)
	r.Region.mem.Forgot().Store(0)
	r.Region.Built().Rewind(0)
}

// ExpireDue is the pass of housekeeping in a mirror without merging peers. The hooks of its table remove the keys.
func (r *Region) ExpireDue(now int64) {
	r.mem.ExpireFields(now, -1)
	r.count.shrunk.Add(uint64(r.mem.ExpireDue(now)))
	r.mem.DropIdleTimeIndex(now)
}
