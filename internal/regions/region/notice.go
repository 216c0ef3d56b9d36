// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A node that evicts for its Budget sends a notice through the log, and its peers evict the same
// version. So replicas stay equal, and hold what the smallest has room for.
//
// A notice is no removal: it leaves no tombstone, and a peer may decline it. A sync then brings the
// element back, which is always correct.

func isEvictionNotice(c *cache.Command) bool {
	return changelog.HeatOf(c.Hash) != 0 && c.Origin == cache.FromLateral
}

// sendEvictionNotice is store.Hooks.Chosen.
func (x *auxiliaries) sendEvictionNotice(key string, stamp cache.Stamp, heat int64) {
	if x.hasCopies() && (x.takesNotices == nil || !x.takesNotices()) {
		return // a removal would take the element from that peer's disk, too
	}
	for _, b := range x.bindings() {
		if b.Kind == cache.Lateral && Fanout(cache.Application, b.Kind, cache.Remove, x.defaults, b.Filters) == TheRemoval {
			notice := x.removal(cache.Remove, key, store.Successor(stamp))
			notice.Hash = changelog.NoticeHash(heat)
			b.Aux.Note(notice)
		}
	}
}

// checkCeiling returns an error if a peer's put must not be applied.
func (r *Region) checkCeiling(c *cache.Command) error {
	if !merge.FromPeer(c.Origin) || !r.mode.Replicated() {
		return nil
	}
	if !r.mem.Budget().OverCeiling(c.Origin == cache.FromSync) {
		return nil
	}
	if r.mem.Rule().Takes(c.Attr != nil && store.IsVolatile(c.Attr)) {
		return nil // it is evicted again
	}
	return fmt.Errorf("%w; this host is too small for the cluster's keys without a TTL", cache.ErrMemory)
}

// onEvict is store.Hooks.Evicted.
func (r *Region) onEvict(rec store.Record) (leavesMarker bool) {
	r.Merge().RemoveFromDigest(&rec)
	if rec.State == cache.Live {
		r.journal.removed(rec.Key, rec.Stamp)
	}
	r.aux.notifyEvicting(&rec)
	if rec.Stamp.Time > r.aux.doubtedUpTo.Load() && !r.Merge().MayBeOutdated(&rec) {
		r.aux.spool(&rec)
	}
	r.notifyGone(cache.Evicted, &rec)

	return r.Merge().NoteEvicted(&rec)
}
