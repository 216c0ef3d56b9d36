// SPDX-License-Identifier: Apache-2.0

package inspect

import (
	"fmt"
	"strings"
	"time"

	"lateral/cache"
	"lateral/internal/app/console"
)

// DiskEvents lists rare events of a disk tier since the start, and its present
// fault.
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

// describeCounters describes the counters that are not zero.
func describeCounters(counters []eventCounter) (parts []string) {
	for _, c := range counters {
		if c.n > 0 {
			parts = append(parts, fmt.Sprintf("%d %s", c.n, c.what))
		}
	}
	return parts
}

// DiskTrouble lists the events of all disk tiers of a region, but for restored
// elements, which are no trouble.
func DiskTrouble(r *cache.RegionStatus) (parts []string) {
	for _, d := range r.Disks {
		d.Restored = 0
		for _, p := range DiskEvents(d) {
			parts = append(parts, d.Name+": "+p)
		}
	}
	return parts
}

// ServerText names the servers of a remote tier in a few words.
func ServerText(d cache.RemoteStatus) string {
	servers := strings.Split(d.Servers, ",")
	text := servers[0]
	if n := len(servers) - 1; n > 0 {
		text += fmt.Sprintf(" +%d", n)
	}
	if d.Mode == "cluster" || d.Mode == "sentinel" {
		text += ", " + d.Mode
	}
	return text
}

// RemoteEvents lists rare events of a remote tier since the start, and its
// present fault.
func RemoteEvents(d cache.RemoteStatus) (parts []string) {
	if !d.Works {
		parts = append(parts, fmt.Sprintf("invalidations are missing for %s: %s", d.Missing.Round(time.Millisecond), d.Why))
	}
	if d.Refuses != "" {
		parts = append(parts, "the server refuses writes, which are queued: "+d.Refuses)
	}
	gaps := max(d.Gaps, 1) - 1 // the first is the start
	return append(parts, describeCounters([]eventCounter{{d.Lost, "values not written"}, {d.Wiped, "times cleared on the server by a queue overflow"},
		{d.Odd, "odd answers"}, {gaps, "gaps"}})...)
}

// RemoteTrouble lists the events of all remote tiers of a region.
func RemoteTrouble(r *cache.RegionStatus) (parts []string) {
	for _, d := range r.Remotes {
		for _, p := range RemoteEvents(d) {
			parts = append(parts, d.Name+": "+p)
		}
	}
	return parts
}

// remoteTiers describes each remote tier of a node in one line. A mesh is
// complete without them.
func remoteTiers(st cache.Status) (notes []string) {
	seen := map[string]bool{}
	for _, r := range st.Regions {
		for _, d := range r.Remotes {
			if seen[d.Name] {
				continue
			}
			seen[d.Name] = true
			what := fmt.Sprintf("all masters are tracked (%s)", strings.Join(d.Tracked, ", "))
			if !d.Works {
				what = RemoteEvents(d)[0]
			} else if d.Refuses != "" {
				what += ", but it refuses writes: " + d.Refuses
			}
			notes = append(notes, fmt.Sprintf("%s/%s: remote tier %s, %s: %s", st.Host, st.Service, d.Name, ServerText(d), what))
		}
	}
	return notes
}

// RegionEvents lists rare events of a region since the start.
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
		parts = append(parts, console.Bytes(int64(n))+" by syncs")
	}
	return parts
}

// Remarkable reports whether a region has had other events than syncs and gaps, which happen to all regions of a link.
func Remarkable(r *cache.RegionStatus) bool {
	for _, d := range r.Remotes {
		d.Gaps = 0
		if len(RemoteEvents(d)) > 0 {
			return true
		}
	}
	x := r.Stats
	x.Gaps, x.SyncRounds, x.SyncBytesIn, x.SyncBytesOut = 0, 0, 0, 0
	return len(RegionEvents(x))+len(DiskTrouble(r)) > 0
}
