// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/internal/base/cache"

// An exactGroup is the status of the Raft group of a region with Mode=exact, with values derived
// from it.
type exactGroup struct {
	region string
	*cache.ExactStatus
	voters, missing, lag float64
	leads                bool
	disk                 cache.ExactDisk // zero without Persist
}

func exactsOf(st *cache.Status) (out []exactGroup) {
	for i := range st.Regions {
		x := exactGroup{region: st.Regions[i].Region, ExactStatus: st.Regions[i].Exact}
		if x.ExactStatus == nil {
			continue
		}
		for _, m := range x.Members {
			if m.Reachable {
				x.lag = max(x.lag, float64(m.Lag))
			}
			if m.Role == "leader" || m.Role == "voter" {
				if x.voters++; !m.Reachable {
					x.missing++
				}
			}
		}
		if x.Disk != nil {
			x.disk = *x.Disk
		}
		x.leads = x.Leader == st.Host+"/"+st.Service
		out = append(out, x)
	}
	return out
}

var exactFamilies = []family[exactGroup]{
	boolGauge("exact_available", "1 if the exact region accepts commands here.", func(x *exactGroup) bool { return x.Problem == "" }),
	boolGauge("exact_leader", "1 if this service is the leader of the exact region.", func(x *exactGroup) bool { return x.leads }),
	gauge("exact_term", "Raft term of the exact region, which grows with each election.", largest, func(x *exactGroup) float64 { return float64(x.Term) }),
	gauge("exact_voters", "Voters of the exact region.", largest, func(x *exactGroup) float64 { return x.voters }),
	gauge("exact_voters_missing", "Unreachable voters of the exact region.", largest, func(x *exactGroup) float64 { return x.missing }),
	gauge("exact_spare_hosts", "Number of hosts that the exact region can lose and still work.", largest, func(x *exactGroup) float64 { return float64(x.SurvivesHosts) }),
	gauge("exact_lag_entries", "Log entries that the slowest reachable member of the exact region lacks.", largest, func(x *exactGroup) float64 { return x.lag }),
	boolGauge("exact_disk_problem", "1 if this service's disk for the exact region is full, failing or slow.", func(x *exactGroup) bool { return x.disk.Problem != "" }),
	gauge("exact_disk_bytes", "Size of the exact region's files in bytes; 0 without Persist.", largest, func(x *exactGroup) float64 { return float64(x.disk.Bytes) }),
}
