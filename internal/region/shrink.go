// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// Shrink is one pass of housekeeping, and returns how many entries it dropped: expired elements,
// tombstones of both kinds beyond the retention, and with the shrinker elements idle for MaxMemoryIdle
// (JCS: ShrinkerThread.shrink, which spools these). A replicated region keeps idle elements, which
// the next sync would bring back.
func (r *Region) Shrink(now int64) int {
	r.ExpireFields(now, -1)
	renews := r.renewsInPass()
	oldest := now - r.remembered()
	horizon := max(oldest, cache.Stamp{Time: r.stable()}.UnixMilli())
	idle := r.settings.UseShrinker && !r.mode.Replicated() && r.settings.MaxMemoryIdle >= 0
	left := r.settings.MaxPerShrink
	expiry := r.horizon(now)
	r.noteExpiry(expiry)
	var again, over, purgeable []string
	n := r.mem.sweep(func(rec *record) verdict {
		if u := rec.hidden; u != nil && past(u.state, u.attr, u.stamp, now, horizon) {
			r.removeFromDigest(rec)
			rec.hidden = nil
		}
		switch {
		case rec.State != cache.Live:
			if !past(rec.State, rec.Attr, rec.Stamp, now, horizon) {
				return keep
			}
			if rec.State == cache.Tombstone && rec.Accessed >= horizon && rec.Stamp.UnixMilli() < oldest {
				return keep // the expiry or denial of an old element has its stamp, but is recent
			}
			if rec.State == cache.Tombstone {
				r.Forget(rec.Stamp.Time)
			}
		case !rec.live(expiry):
			if rec.hidden != nil {
				return keep // its place in the digest is not over yet
			}
			if rec.Attr.LifeFrom > cache.OwnLife && r.mode.Replicated() {
				over = append(over, rec.Key) // its tombstone may have a stamp of its own, see expiryStamp
				return keep
			}
			r.dropFromDisks(cache.Remove, rec.Key, rec.Stamp)
			r.notifyGone(cache.Expired, rec)
			leavesTombstone := r.expiryLeavesTombstone(expiry, rec)
			if leavesTombstone {
				r.digestAsTombstone(rec)
				return tombstone
			}
		case idle && left != 0 && expiry-rec.Accessed > r.settings.MaxMemoryIdle.Milliseconds():
			left--
			r.spool(rec)
			r.journalDrop(rec.Key)
			r.notifyGone(cache.Evicted, rec)
		default:
			if c := rec.collection(); c != nil && c.RemovedBytes() > 0 {
				purgeable = append(purgeable, rec.Key)
			}
			if len(again) < maxRenewed && r.needsRenewal(now, rec) && renews(rec.Stamp.Node) {
				again = append(again, rec.Key)
			}
			return keep
		}
		r.removeFromDigest(rec)
		return drop
	})
	for _, key := range over {
		r.expire(now, key, hashOf(key, r.seed))
	}
	n += len(over)
	for _, key := range purgeable {
		r.purgeCollection(now, key)
	}
	if r.mode.Replicated() {
		r.expireRanges(max(oldest, r.rangesStableUpTo()))
	}
	r.mem.evict() // of tombstones
	r.renew(now, again)
	r.versions.expire(now)
	r.mem.dropIdleTimeIndex(now)
	r.count.shrunk.Add(uint64(n))
	return n
}

// ExpireDue drops expired elements if the region is watched, and reports whether it is. Otherwise
// reads and Shrink are soon enough. One caller at a time.
func (r *Region) ExpireDue(now int64) (watched bool) {
	if !r.Watched() {
		return false
	}
	var over []string
	r.mem.due(r.horizon(now), func(key string) { over = append(over, key) })
	for _, key := range over {
		r.expire(now, key, hashOf(key, r.seed))
	}
	if len(over) > 0 {
		r.mem.evict() // of tombstones
	}
	return true
}

// past reports whether the trace of an element may go: a tombstone once it is
// older than the retention, or every node has it; what was only forgotten here once its peers'
// copies are over their lifetime, since before that they would bring it back.
func past(state cache.State, a *cache.Attributes, s cache.Stamp, now, horizon int64) bool {
	if state == cache.Forgotten {
		return a.Expired(s.UnixMilli(), now, now)
	}
	return s.UnixMilli() < horizon
}
