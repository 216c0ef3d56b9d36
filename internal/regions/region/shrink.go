// SPDX-License-Identifier: Apache-2.0

package region

import (
	"lateral/cache"
	"lateral/internal/storage/store"
)

// Shrink is one pass of housekeeping, and returns how many entries it dropped: expired elements,
// tombstones of both kinds beyond the retention, and with the shrinker elements idle for MaxMemoryIdle
// (JCS: ShrinkerThread.shrink, which spools these). A replicated region keeps idle elements, which
// the next sync would bring back.
func (r *Region) Shrink(now int64) int {
	r.mem.ExpireFields(now, -1)
	pass := r.Merge().BeginPass(now)
	idle := r.settings.UseShrinker && !r.mode.Replicated() && r.settings.MaxMemoryIdle >= 0
	left := r.settings.MaxPerShrink
	expiry := r.mem.Horizon(now)
	r.noteExpiry(expiry)
	var again, over, purgeable []string
	needsVerdict := func(e *store.Entry) bool {
		if r.mem.Unwritten(e) {
			return false
		}
		return idle || !e.HasValue() || e.Hidden() != nil || e.Expired(expiry) || e.HasRemovedMembers() || pass.MayRenew(e.Stamp())
	}
	n := r.mem.SweepSome(needsVerdict, func(rec *store.Record) store.Verdict {
		pass.DropHidden(rec)
		switch {
		case rec.State != cache.Live:
			return pass.JudgeTombstone(rec)
		case !rec.Live(expiry):
			if rec.Hidden != nil {
				return store.Keep // its place in the digest is not over yet
			}
			ownStamp := rec.Attr.LifeFrom > cache.OwnLife && r.mode.Replicated() // its tombstone may have one
			if ownStamp || r.mem.Role() != store.Independent {                   // only the primary of a log removes an idle key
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
			if len(again) < maxRenewed && pass.Renews(rec) {
				again = append(again, rec.Key)
			}
			return store.Keep
		}
		r.Merge().RemoveFromDigest(rec)
		return store.Drop
	})
	r.mem.Expire(now, over...)
	n += len(over)
	for _, key := range purgeable {
		r.purgeCollection(now, key)
	}
	pass.End()
	r.mem.Evict() // of tombstones
	r.renew(now, again)
	r.versions.expire(now)
	r.mem.DropIdleTimeIndex(now)
	r.count.shrunk.Add(uint64(n))
	return n
}
