// SPDX-License-Identifier: Apache-2.0

package health

import (
	"fmt"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/textfmt"
)

// DiskEvents describes a disk tier's current or last fault, and the rare events that it has counted
// since startup.
func DiskEvents(d cache.DiskStatus) (parts []string) {
	if !d.Works {
		parts = append(parts, "failed, the region continues in memory: "+d.Why)
	} else if d.Fault != "" {
		parts = append(parts, "recovered; last fault: "+d.Fault)
	}
	return append(parts, describeCounters([]eventCounter{{d.Lost, "values not written"}, {d.Wiped, "times cleared by a queue overflow"},
		{d.Harmed, "corrupt files quarantined"}, {d.Unproven, "files of an earlier run not restored"}, {d.Restored, "elements restored"}})...)
}

type eventCounter struct {
	n    uint64
	what string
}

// describeCounters formats the counters that are not zero.
func describeCounters(counters []eventCounter) (parts []string) {
	for _, c := range counters {
		if c.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", c.n, c.what))
		}
	}
	return parts
}

// diskTrouble describes the faults and error counters of all of a region's disk tiers. It leaves
// out the count of restored elements, which is not a problem.
func diskTrouble(r *cache.RegionStatus) (parts []string) {
	for _, d := range r.Disks {
		d.Restored = 0
		for _, p := range DiskEvents(d) {
			parts = append(parts, d.Name+": "+p)
		}
	}
	return parts
}

// RemoteEvents describes a remote tier's current fault, and the rare events that it has counted
// since startup.
func RemoteEvents(d cache.RemoteStatus) (parts []string) {
	if !d.Works {
		parts = append(parts, fmt.Sprintf("invalidations are missing for %s: %s", d.Missing.Round(time.Millisecond), d.Why))
	}
	if d.Refuses != "" {
		parts = append(parts, "the server refuses writes, which are queued: "+d.Refuses)
	}
	// Gaps counts the reconnections after which invalidations may have been missed. Subtract the
	// initial connection, which is counted too.
	gaps := max(d.Gaps, 1) - 1
	return append(parts, describeCounters([]eventCounter{{d.Lost, "values not written"}, {d.Wiped, "times cleared on the server by a queue overflow"},
		{d.Odd, "invalid replies"}, {gaps, "gaps"}})...)
}

// RegionTrouble describes the rare events of a region, and the faults and error counters of its tiers.
func RegionTrouble(r *cache.RegionStatus) []string {
	parts := append(RegionEvents(r.Stats), diskTrouble(r)...)
	for _, d := range r.Remotes {
		for _, p := range RemoteEvents(d) {
			parts = append(parts, d.Name+": "+p)
		}
	}
	return parts
}

// RegionEvents describes the rare events that a region has counted since startup, such as
// concurrent overwrites and syncs with peers.
func RegionEvents(x cache.Stats) (parts []string) {
	for _, c := range []struct {
		n         uint64
		one, many string
	}{{x.Overwrites, "concurrent overwrite", "concurrent overwrites"}, {x.Collisions, "collision", "collisions"},
		{x.RejectedFills, "fill rejected", "fills rejected"}, {x.Gaps, "gap", "gaps"},
		{x.GapDrops, "key dropped as a result", "keys dropped as a result"}, {x.Skewed, "refused for clock skew", "refused for clock skew"},
		{x.Bypassed, "get bypassed memory", "gets bypassed memory"}, {x.SyncRounds, "sync", "syncs"}} {
		switch c.n {
		case 0:
		case 1:
			parts = append(parts, "1 "+c.one)
		default:
			parts = append(parts, fmt.Sprintf("%d %s", c.n, c.many))
		}
	}
	if n := x.SyncBytesIn + x.SyncBytesOut; n > 0 {
		parts = append(parts, textfmt.Bytes(int64(n))+" by syncs")
	}
	return parts
}

// Remarkable reports whether a region has had any rare event that is specific to it. It ignores
// syncs with peers, and the count of interruptions in which changes may have been missed (Gaps),
// because both affect all regions of a link alike.
func Remarkable(r *cache.RegionStatus) bool {
	for _, d := range r.Remotes {
		d.Gaps = 0
		if len(RemoteEvents(d)) > 0 {
			return true
		}
	}
	x := r.Stats
	x.Gaps, x.SyncRounds, x.SyncBytesIn, x.SyncBytesOut = 0, 0, 0, 0
	return len(RegionEvents(x))+len(diskTrouble(r)) > 0
}
