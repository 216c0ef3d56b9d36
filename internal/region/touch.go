// SPDX-License-Identifier: Apache-2.0

package region

import (
	"sync/atomic"

	"lateral/cache"
)

// touchesPerIdle is how often per idle time peers are sent an access to an element in constant use.
// They overestimate its idleness by an eighth at most.
const touchesPerIdle = 8

// tellTouches sends accesses to the peers that replicate the region.
func (r *Region) tellTouches() {
	if !r.mode.Replicated() {
		return
	}
	var tell []cache.Toucher
	for _, b := range r.s.Auxiliaries {
		if to, can := b.Aux.(cache.Toucher); can && Fanout(cache.Application, b.Kind, cache.Put, r.attr, b.Gates) == TheValue {
			tell = append(tell, to)
		}
	}
	if len(tell) == 0 {
		return
	}
	r.mem.told = func(key string, at int64) {
		for _, to := range tell {
			to.Touch(r.s.Name, key, at)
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
	for a := uint64(max(min(at, now), 0)) << tickBits; ; {
		old := atomic.LoadUint64(&e.accessed)
		if a <= old {
			return false
		}
		if atomic.CompareAndSwapUint64(&e.accessed, old, a) {
			return true
		}
	}
}
