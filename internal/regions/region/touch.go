// SPDX-License-Identifier: Apache-2.0

package region

import "lateral/internal/base/cache"

// forwardTouches returns the table hook that reports reads to the peers that replicate the region,
// or nil if there are no such peers.
func (r *Region) forwardTouches() func(key string, at int64) {
	if !r.mode.Replicated() {
		return nil
	}
	var peers []cache.Toucher
	for _, b := range r.settings.Auxiliaries {
		to, can := b.Aux.(cache.Toucher)
		if can && Fanout(cache.Application, b.Kind, cache.Put, &r.settings.Attr, b.Filters) == SendValue {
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

// Touched records that a peer read key at time at, and reports whether that is later than the last
// known access. It can extend the idle timeout of an element, but does not affect removals, local
// values or absolute TTLs.
func (r *Region) Touched(now int64, key string, at int64) bool {
	later := r.mode.Replicated() && r.mem.RecordAccess(now, key, at)
	if later {
		r.journal.touched(key, at)
	}
	return later
}
