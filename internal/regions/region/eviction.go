// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/internal/base/cache"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/changelog"
	"lateral/internal/storage/store"
)

// A node that evicts to stay within its Budget sends an eviction notice through the log, and its
// peers evict the same version. The replicas thus stay equal, and hold as much as fits on the
// smallest node.
//
// Unlike a removal, a notice leaves no tombstone, and a peer may ignore it. A sync then copies the
// element back, which is always safe.

func isEvictionNotice(c *cache.Command) bool {
	return changelog.HeatOf(c.Hash) != 0 && c.Origin == cache.FromLateral
}

// sendEvictionNotice implements store.Hooks.Chosen. It asks the peers to evict the given version of
// a key.
func (x *auxiliaries) sendEvictionNotice(key string, stamp cache.Stamp, heat int64) {
	for _, b := range x.bindings {
		if b.Kind == cache.Lateral && Fanout(cache.Application, b.Kind, cache.Remove, x.defaults, b.Filters) == SendRemoval {
			notice := x.removal(cache.Remove, key, store.Successor(stamp))
			notice.Hash = changelog.NoticeHash(heat)
			b.Aux.Note(notice)
		}
	}
}

// checkCeiling returns an error wrapping cache.ErrMemory if a peer's put would exceed the memory
// ceiling and the eviction policy could not evict the element.
func (r *Region) checkCeiling(c *cache.Command) error {
	if !merge.FromPeer(c.Origin) || !r.mode.Replicated() {
		return nil
	}
	if !r.mem.Budget().OverCeiling(c.Origin == cache.FromSync) {
		return nil
	}
	if r.mem.Rule().Takes(c.Attr != nil && store.IsVolatile(c.Attr)) {
		return nil // The eviction policy can evict this element later.
	}
	return fmt.Errorf("%w; this host has too little memory for the cluster's keys", cache.ErrMemory)
}

// onEvict implements store.Hooks.Evicted. It updates the digest and the journal, spools the element
// to disk unless it may be outdated, and notifies the watchers.
func (r *Region) onEvict(rec store.Record) (leavesMarker bool) {
	r.Merge().RemoveFromDigest(&rec)
	if rec.State == cache.Live {
		r.journal.removed(rec.Key, rec.Stamp)
	}
	if rec.Stamp.Time > r.aux.doubtedUpTo.Load() && !r.Merge().MayBeOutdated(&rec) {
		r.aux.spool(&rec)
	}
	r.notifyGone(cache.Evicted, &rec)

	return r.Merge().NoteEvicted(&rec)
}
