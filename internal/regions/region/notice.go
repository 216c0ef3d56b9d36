// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/store"
)

// A node that evicts for its Budget sends a notice through the log, and its peers evict the same
// version. So replicas stay equal, and hold what the smallest has room for.
//
// A notice is no removal: it leaves no tombstone, and a peer may decline it. A sync then brings the
// element back, which is always correct. On the wire it is the removal with the least stamp above
// the version, which is what a node that knows no notices makes of it; its Hash marks it.

// noticeHash carries the heat by which the sender has judged. It is even, and no ValueHash is.
func noticeHash(heat int64) uint64 { return uint64(max(heat, 1)) << 1 }

func heatOf(noticeHash uint64) int64 { return int64(noticeHash >> 1) }

func isNotice(c *cache.Command) bool {
	return c.Hash != 0 && c.Hash&1 == 0 && c.Origin == cache.FromLateral
}

// onChosen is store.Hooks.Chosen.
func (r *Region) onChosen(key string, stamp cache.Stamp, heat int64) {
	if r.role() == store.Independent {
		r.aux.sendNotice(key, stamp, heat)
	}
}

func (x *auxiliaries) sendNotice(key string, stamp cache.Stamp, heat int64) {
	if x.hasCopies() && (x.takesNotices == nil || !x.takesNotices()) {
		return // a removal would take the element from that peer's disk, too
	}
	for i := range x.bindings {
		b := &x.bindings[i]
		if b.Kind == cache.Lateral && Fanout(cache.Application, b.Kind, cache.Remove, x.defaults, b.Gates) == TheRemoval {
			notice := x.removal(cache.Remove, key, merge.Successor(stamp))
			notice.Hash = noticeHash(heat)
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
	return fmt.Errorf("%w; this node is too small for the cluster's keys without a lifetime", cache.ErrMemory)
}

// onEvict is store.Hooks.Evicted.
func (r *Region) onEvict(rec store.Record) (leavesMarker bool) {
	r.merge.RemoveFromDigest(&rec)
	if rec.State == cache.Live {
		r.journal.removed(rec.Key, rec.Stamp)
	}
	r.aux.writeBack(&rec)
	role := r.mem.Role()
	if shared := rec.SharedStamp(); role == store.Primary && rec.State == cache.Live && !shared.IsZero() {
		r.aux.sendNotice(rec.Key, shared, max(rec.Accessed, rec.LifeBegan()))
	}
	if rec.Stamp.Time > r.aux.doubted.Load() && !r.merge.MayBeOutdated(&rec) {
		r.aux.spool(&rec)
	}
	r.watchers.notifyGone(cache.Evicted, &rec)
	if role != store.Independent {
		return false // no older version can follow in the log
	}
	return r.merge.NoteEvicted(&rec)
}
