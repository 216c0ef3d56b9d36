// SPDX-License-Identifier: Apache-2.0

package metrics

import "lateral/cache"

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
	boolGauge("exact_leader", "1 if this service leads it.", func(x *exactGroup) bool { return x.leads }),
	gauge("exact_term", "Its Raft term, which grows with each election.", largest, func(x *exactGroup) float64 { return float64(x.Term) }),
	gauge("exact_voters", "Its voters.", largest, func(x *exactGroup) float64 { return x.voters }),
	gauge("exact_voters_missing", "Its unreachable voters.", largest, func(x *exactGroup) float64 { return x.missing }),
	gauge("exact_spare_hosts", "Hosts whose loss it survives.", largest, func(x *exactGroup) float64 { return float64(x.SurvivesHosts) }),
	gauge("exact_lag_entries", "Log entries that its slowest reachable member lacks.", largest, func(x *exactGroup) float64 { return x.lag }),
	boolGauge("exact_disk_problem", "1 if its disk is full, fails or is slow here.", func(x *exactGroup) bool { return x.disk.Problem != "" }),
	gauge("exact_disk_bytes", "Bytes of its files; 0 without Persist.", largest, func(x *exactGroup) float64 { return float64(x.disk.Bytes) }),
}
