// SPDX-License-Identifier: Apache-2.0

package metrics

import (
	"cmp"
	"time"

	"lateral/internal/base/cache"
)

// A remote is the status of one remote tier of a region.
type remote struct {
	region string
	cache.RemoteStatus
}

func remotesOf(st *cache.Status) (out []remote) {
	for i := range st.Regions {
		for _, r := range st.Regions[i].Remotes {
			out = append(out, remote{st.Regions[i].Region, r})
		}
	}
	return out
}

var remoteInfos = []info[remote]{
	{name: "remote_refusal_info", help: "Why the server of the region's remote tier refuses writes (readonly, noreplicas, misconf, noperm, oom, loading, masterdown, clusterdown, other), or none.",
		labels: []string{"cause"}, of: func(r *remote) []string { return []string{cmp.Or(r.Cause, "none")} }},
}

var remoteFamilies = []family[remote]{
	boolGauge("remote_works", "1 if invalidations from the remote tier are arriving; otherwise WhenLinkDown applies.", func(r *remote) bool { return r.Works }),
	gauge("remote_masters", "Masters of the remote tier whose invalidations arrive.", largest, func(r *remote) float64 { return float64(len(r.Tracked)) }),
	gauge("remote_missing_seconds", "How long invalidations may have been missing; 0 if none are.", largest, func(r *remote) float64 { return r.Missing.Seconds() }),
	gauge("remote_queued", "Changes waiting to be written to the remote tier.", sum, func(r *remote) float64 { return float64(r.Queued) }),
	gauge("remote_lag_seconds", "Age of the oldest change waiting to be written to the remote tier.", largest, func(r *remote) float64 { return time.Duration(r.Lag).Seconds() }),

	count("remote_hits_total", "Gets that missed memory and hit the remote tier.", func(r *remote) uint64 { return r.Hits }),
	count("remote_misses_total", "Gets that missed the remote tier.", func(r *remote) uint64 { return r.Misses }),
	count("remote_expired_total", "Expired elements found on the remote tier.", func(r *remote) uint64 { return r.Expired }),
	count("remote_written_total", "Elements written to the remote tier.", func(r *remote) uint64 { return r.Written }),
	count("remote_removed_total", "Removals written to the remote tier.", func(r *remote) uint64 { return r.Removed }),
	count("remote_lost_total", "Elements not written to the remote tier, because the queue was full (ZombieQueueMaxSize), they were too large (MaxValueBytes), they waited too long, or the server was full.", func(r *remote) uint64 { return r.Lost }),
	count("remote_wiped_total", "Times the region was cleared on the remote tier because removals overflowed the queue.", func(r *remote) uint64 { return r.Wiped }),
	count("remote_failures_total", "Failed attempts to write to the remote tier.", func(r *remote) uint64 { return r.Failures }),
	count("remote_invalidations_total", "Invalidated keys reported by the remote tier.", func(r *remote) uint64 { return r.Invalidations }),
	count("remote_kept_total", "Invalidated keys for which memory already had the current version.", func(r *remote) uint64 { return r.Kept }),
	count("remote_dropped_total", "Invalidated keys that were dropped from memory.", func(r *remote) uint64 { return r.Dropped }),
	count("remote_gaps_total", "Times invalidations may have been missed, so that cached copies were dropped or compared.", func(r *remote) uint64 { return r.Gaps }),
	count("remote_odd_total", "Replies from the remote tier that were not a valid version of an element.", func(r *remote) uint64 { return r.Odd }),
}
