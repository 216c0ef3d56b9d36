// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/cache"

// forwardTouches returns the hook that sends accesses to the peers that replicate the region, or nil.
func (r *Region) forwardTouches() func(key string, at int64) {
	if !r.mode.Replicated() {
		return nil
	}
	var peers []cache.Toucher
	for _, b := range r.settings.Auxiliaries {
		to, can := b.Aux.(cache.Toucher)
		if can && Fanout(cache.Application, b.Kind, cache.Put, &r.settings.Attr, b.Filters) == TheValue {
			peers = append(peers, to)
		}
	}
	if len(peers) == 0 {
		return nil
	}
	return func(key string, at int64) {
		r.journal.touched(key, at)
		for _, to := range peers {
			to.Touch(r.settings.Name, key, at)
		}
	}
}

// Touched merges a peer's access, and reports whether it is later than the known one. It can
// prolong an element that is idle here, but affects no removal, local value or absolute lifetime.
func (r *Region) Touched(now int64, key string, at int64) bool {
	later := r.mode.Replicated() && r.mem.RecordAccess(now, key, at)
	if later {
		r.journal.touched(key, at)
	}
	return later
}
