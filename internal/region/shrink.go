// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// Shrink is one pass of housekeeping, and returns how many entries it dropped: expired elements,
// tombstones and floors beyond the retention, and with the shrinker elements idle for MaxMemoryIdle
// (JCS: ShrinkerThread.shrink, which spools these). A replicated region keeps idle elements, which
// the next sync would bring back, and rewrites eternal ones after half of the retention.
func (r *Region) Shrink(now int64) int {
	oldest := now - r.s.Retention.Milliseconds()
	horizon := max(now-r.remembered(), cache.Stamp{Time: r.stable()}.UnixMilli())
	idle := r.s.UseShrinker && !r.mode.Replicated() && r.s.MaxMemoryIdle >= 0
	left := r.s.MaxPerShrink
	var again, over, purgeable []string
	n := r.mem.sweep(func(h *held) verdict {
		if u := h.under; u != nil && past(u.state, u.attr, u.stamp, now, horizon) {
			r.undigest(h)
			h.under = nil
		}
		switch {
		case h.State != cache.Live:
			if !past(h.State, h.Attr, h.Stamp, now, horizon) {
				return keep
			}
			if h.State == cache.Tombstone {
				r.Forget(h.Stamp.Time)
			}
		case !h.live(now) || r.mode.Replicated() && h.shared && h.Stamp.UnixMilli() < oldest:
			if h.under != nil {
				return keep // its place in the digest is not over yet
			}
			if h.Attr.LifeFrom > cache.OwnLife && r.mode.Replicated() && !h.live(now) {
				over = append(over, h.Key) // its tombstone may have a stamp of its own, see ending
				return keep
			}
			r.tellDisks(cache.Remove, h.Key, h.Stamp)
			r.notifyGone(cache.Expired, h)
			if r.outlived(now, h) {
				r.stripped(h)
				return tombstone
			}
		case idle && left != 0 && now-h.Accessed > r.s.MaxMemoryIdle.Milliseconds():
			left--
			r.spool(h)
			r.notifyGone(cache.Evicted, h)
		default:
			if c := h.collection(); c != nil && c.RemovedBytes() > 0 {
				purgeable = append(purgeable, h.Key)
			}
			if r.mode.Replicated() && len(again) < maxRenewed && !r.renewal(now, h).IsZero() {
				again = append(again, h.Key)
			}
			return keep
		}
		r.undigest(h)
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
		r.expireFloors(max(now-r.remembered(), r.floorsUpTo()))
	}
	r.mem.evict() // of tombstones
	r.renew(now, again)
	r.versions.expire(now)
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
	r.mem.due(now, func(key string) { over = append(over, key) })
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
