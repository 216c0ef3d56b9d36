// SPDX-License-Identifier: Apache-2.0

package witnessadmin

import (
	"slices"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
	"lateral/internal/db/replication"
	"lateral/internal/db/replication/arbiter"
)

// Status returns the state of the SQL witness as this host sees it, or nil if the cluster has none.
func (a *Admin) Status() *cache.SQLWitnessStatus {
	from := a.config.Replicator.Views.ArbiterStatus()
	if !from.Enabled {
		return nil
	}
	s, isOn := Stored(a.config.Shared)
	st := &cache.SQLWitnessStatus{Server: s.Server, Used: from.Used, Ready: from.Ready, Disagrees: from.Disagrees,
		FailingFor: a.noteFailure(from), Unencrypted: isOn && a.linksAreUnencrypted()}
	for i, h := range from.Hosts {
		routes := [2]arbiter.Route{from.Hosts[0].Route, from.Hosts[1].Route}
		st.Hosts = append(st.Hosts, cache.SQLWitnessHost{Name: h.Name, Self: h.Self, State: accessOf(h), Problem: mesh.Clean(h.Problem, maxProblem),
			Refused: h.Refused, ServerIsLocal: serverMachines(routes[0], routes[1])[i], Pooled: h.Pooled, SharesPool: h.SharesPool})
		if onlyServerMachine(routes[0], routes[1]) == i {
			st.LocalAccepted = h.Name == s.AcceptedHost
		}
	}
	switch {
	case from.LacksToken && !from.Claiming && !a.config.Replicator.Loading():
		st.Wait = cache.SQLWitnessCannotChoose
	case !from.Claiming, from.Outcome == arbiter.Won:
	case from.Outcome == arbiter.Lost:
		st.Wait = cache.SQLWitnessChoseOther
	case from.Outcome == arbiter.Void:
		st.Wait = cache.SQLWitnessCannotChoose
	default:
		st.Wait = cache.SQLWitnessUnanswered
	}
	return st
}

func accessOf(h replication.ArbiterHost) string {
	switch {
	case h.Problem != "":
		return cache.SQLWitnessFailing
	case !h.HasChecked():
		return cache.SQLWitnessUnknown
	}
	return cache.SQLWitnessReachable
}

// noteFailure updates the time since which the witness has been failing, and returns how long ago that was. A host that
// is missing or catching up also makes the witness unready, but that is no failure of the witness.
func (a *Admin) noteFailure(st replication.ArbiterStatus) time.Duration {
	hasProblem := slices.ContainsFunc(st.Hosts, func(h replication.ArbiterHost) bool { return h.Problem != "" })
	lacksHost := slices.ContainsFunc(st.Hosts, func(h replication.ArbiterHost) bool { return !h.Linked || !h.InSync })
	isFailing := hasProblem || st.Disagrees || (st.Used && !st.Ready && !lacksHost)
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case !isFailing:
		a.failingSince = time.Time{}
		return 0
	case a.failingSince.IsZero():
		a.failingSince = time.Now()
	}
	return time.Since(a.failingSince).Truncate(time.Second)
}
