// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"

	"lateral/cache"
)

// touchesPerIdle is how often per idle time peers are sent an access to an element in constant use.
// They overestimate its idleness by an eighth at most.
const touchesPerIdle = 8

// touchPeriod numbers the eighths of an entry's idle time, and returns that of an access. They count
// from its write: alike on every node, and differently for each element, so that accesses to all of
// them are not sent at once.
func (e *entry) touchPeriod(access uint64) int64 {
	period := max(e.attr.MaxIdle.Milliseconds()/touchesPerIdle, 1)
	return (int64(access>>tickBits) - e.stamp().UnixMilli()) / period
}

// forwardTouches makes memory send accesses to the peers that replicate the region.
func (r *Region) forwardTouches() {
	if !r.mode.Replicated() {
		return
	}
	var peers []cache.Toucher
	for _, b := range r.settings.Auxiliaries {
		to, can := b.Aux.(cache.Toucher)
		if can && Fanout(cache.Application, b.Kind, cache.Put, r.attr, b.Gates) == TheValue {
			peers = append(peers, to)
		}
	}
	if len(peers) == 0 {
		return
	}
	r.mem.onTouch = func(key string, at int64) {
		for _, to := range peers {
			to.Touch(r.settings.Name, key, at)
		}
	}
}

// Touched merges a peer's access, and reports whether it is later than the known one. It can
// prolong an element that is idle here, but affects no removal, local value or absolute lifetime.
func (r *Region) Touched(now int64, key string, at int64) bool {
	if !r.mode.Replicated() {
		return false
	}
	hash := hashOf(key, r.seed)
	s := r.mem.shard(hash)
	s.mu.RLock()
	defer s.mu.RUnlock()
	e, _ := s.find(key, uint32(hash))
	if e == nil || e.state != cache.Live || !e.shared {
		return false
	}
	accessed := uint64(max(min(at, now), 0)) << tickBits
	for { // readers may write it at the same time
		old := atomic.LoadUint64(&e.accessed)
		swapped := atomic.CompareAndSwapUint64(&e.accessed, old, max(accessed, old)|wasRead)
		if swapped {
			return accessed > old
		}
	}
}
