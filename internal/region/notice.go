// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"

	"lateral/cache"
	"lateral/internal/mutant"
)

// A node that evicts for its Budget sends a notice through the log, and its peers evict the same
// version. So replicas stay equal, and hold what the smallest has room for.
//
// A notice is no removal: it leaves no tombstone, and a peer may decline it. A sync then brings the
// element back, which is always correct. On the wire it is the removal with the least stamp above
// the version, which is what a node that knows no notices makes of it; its Hash marks it.

// noticeHash carries the heat by which the sender has judged. It is even, and no ValueHash is.
func noticeHash(heat int64) uint64 { return uint64(max(heat, 1)) << 1 }

func isNotice(c *cache.Command) bool {
	return c.Hash != 0 && c.Hash&1 == 0 && c.Origin == cache.FromLateral
}

// sendNotice is called before an entry is evicted.
func (r *Region) sendNotice(e *entry, heat int64) {
	if !e.shared || e.hidden() != nil || mutant.Off(mutant.EvictionReachesPeers) {
		return
	}
	if r.mem.hasCopies && (r.settings.TakesNotices == nil || !r.settings.TakesNotices()) {
		return // a removal would take the element from that peer's disk, too
	}
	for i := range r.settings.Auxiliaries {
		b := &r.settings.Auxiliaries[i]
		if b.Kind == cache.Lateral && Fanout(cache.Application, b.Kind, cache.Remove, r.attr, b.Gates) == TheRemoval {
			notice := r.removal(cache.Remove, e.key(), successor(e.stamp()))
			notice.Hash = noticeHash(heat)
			b.Aux.Note(notice)
		}
	}
}

// receiveNotice evicts what a peer has evicted, unless this node knows better.
func (r *Region) receiveNotice(now int64, c *cache.Command) {
	if !r.mode.Replicated() {
		return
	}
	t, hash := r.mem, hashOf(c.Key, r.seed)
	allowed := t.budget.freeze.beginNotice(r, c)
	if !allowed {
		return
	}
	defer t.budget.freeze.endEviction()
	s := t.shard(hash)
	s.lock()
	defer s.unlock()
	e, slot := s.find(c.Key, uint32(hash))
	if e == nil || !isLive(e.state) || !e.shared || e.hidden() != nil {
		return
	}
	keeps := !e.stamp().Before(c.Stamp) || !t.evictable(e) || t.usedUnknown(e, now, int64(c.Hash>>1))
	if keeps && !mutant.Off(mutant.EvictionSparesNewerUse) {
		r.evictedShared.Store(true) // the peer may lack it now; see Lacks
		return
	}
	t.forBudget.Add(1)
	t.evictSlot(s, slot)
}

// usedUnknown reports whether an element has had a use that a peer's heat does not reflect, such as
// a read during a partition. It becomes false in time, or once a sync has brought the peer the time
// of that use; else the element would be evicted and brought back for ever.
func (t *table) usedUnknown(e *entry, now, theirHeat int64) bool {
	heat := t.heat(e)
	if heat <= theirHeat+readPeriod {
		return false
	}
	return isHot(heat, now) || e.lastUse() > theirHeat+readPeriod
}

// A node that can evict nothing has its peers refuse writes. What comes nevertheless is refused
// beyond these parts of the limit, and stays with the sender. The log gets further than a sync: it
// brings what was on its way, and the removals that make room.
const (
	syncCeilingPart = 8
	minSyncHeadroom = 1 << 20
	logCeilingPart  = 3
	minLogHeadroom  = 32 << 20
)

func syncHeadroom(limit int64) int64 { return max(limit/syncCeilingPart, minSyncHeadroom) }

// MakeRoom evicts for memory that is not counted yet, and reports whether that stays below the ceiling of a sync.
func (b *Budget) MakeRoom(bytes int64) bool {
	limit := b.limit.Load()
	if limit == 0 || bytes <= 0 {
		return true
	}
	b.Add(bytes)
	defer b.Add(-bytes)
	return b.Admit() || b.used.Load() <= max(limit, b.lowered.Load())+syncHeadroom(limit)
}

// checkCeiling returns an error if a peer's put must not be applied.
func (r *Region) checkCeiling(c *cache.Command) error {
	b := r.mem.budget
	if !b.stuck.Load() || !fromPeer(c.Origin) || !r.mode.Replicated() {
		return nil
	}
	limit := b.limit.Load()
	headroom := max(limit/logCeilingPart, minLogHeadroom)
	if c.Origin == cache.FromSync {
		headroom = syncHeadroom(limit)
	}
	if b.used.Load() <= max(limit, b.lowered.Load())+headroom || mutant.Off(mutant.FullNodeRefusesPeers) {
		return nil
	}
	if c.Attr != nil && isVolatile(c.Attr) {
		return nil // it is evicted again
	}
	return fmt.Errorf("%w; this node is too small for the cluster's keys without a lifetime", cache.ErrMemory)
}
