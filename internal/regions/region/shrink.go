// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/internal/base/cache"
	"lateral/internal/storage/store"
)

// Shrink runs one housekeeping pass and returns the number of entries dropped. It drops expired
// elements, and tombstones and range tombstones that are no longer needed. With UseShrinker it also
// spools and evicts elements that have been idle for MaxMemoryIdle (JCS: ShrinkerThread.shrink). A
// replicated region keeps idle elements, because the next sync would copy them back.
func (r *Region) Shrink(now int64) int {
	r.mem.ExpireFields(now, -1)
	pass := r.Merge().BeginPass(now)
	idle := r.settings.UseShrinker && !r.mode.Replicated() && r.settings.MaxMemoryIdle >= 0
	left := r.settings.MaxPerShrink
	expiry := r.mem.Horizon(now)
	r.mem.NoteExpiry(expiry)
	var over, purgeable []string
	// This cheap filter avoids building a record for entries that need no work.
	needsVerdict := func(e *store.Entry) bool {
		return idle || !e.HasValue() || e.Hidden() != nil || e.Expired(expiry) || e.HasRemovedMembers()
	}
	n := r.mem.SweepSome(needsVerdict, func(rec *store.Record) store.Verdict {
		pass.DropHidden(rec)
		switch {
		case rec.State != cache.Live:
			return pass.TombstoneVerdict(rec)
		case !rec.Live(expiry):
			if rec.Hidden != nil {
				// This local value hides a replicated version, which must stay in the digest for
				// now.
				return store.Keep
			}
			// If the TTL was set after the value, the tombstone needs a new stamp, which the sweep
			// cannot set.
			ownStamp := rec.Attr.LifeFrom > cache.OwnLife && r.mode.Replicated()
			if ownStamp {
				over = append(over, rec.Key)
				return store.Keep
			}
			r.aux.dropFromDisks(cache.Remove, rec.Key, rec.Stamp)
			r.notifyGone(cache.Expired, rec)
			leavesTombstone := r.Merge().ExpiryLeavesTombstone(expiry, rec)
			if leavesTombstone {
				r.Merge().DigestAsTombstone(rec)
				return store.Tombstone
			}
		case idle && left != 0 && expiry-rec.Accessed > r.settings.MaxMemoryIdle.Milliseconds():
			left--
			r.aux.spool(rec)
			r.journal.dropped(rec.Key)
			r.notifyGone(cache.Evicted, rec)
		default:
			if c := rec.Collection(); c != nil && c.RemovedBytes() > 0 {
				purgeable = append(purgeable, rec.Key)
			}
			return store.Keep
		}
		r.Merge().RemoveFromDigest(rec)
		return store.Drop
	})
	// Finish the work that could not be done under the sweep's locks.
	r.mem.Expire(now, over...)
	n += len(over)
	for _, key := range purgeable {
		r.purgeCollection(now, key)
	}
	pass.End()
	r.mem.Evict() // The sweep may have exceeded the limit on tombstones.
	r.versions.Expire(now)
	r.mem.DropIdleTimeIndex(now)
	r.count.shrunk.Add(uint64(n))
	return n
}

// ExpireDue removes only the expired hash fields and elements, which is much cheaper than Shrink. It calls
// pause between steps.
func (r *Region) ExpireDue(now int64, pause func()) {
	r.count.shrunk.Add(uint64(r.mem.ExpireAll(now, pause)))
}
