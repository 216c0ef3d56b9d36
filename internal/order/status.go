// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/order/view"
)

// Status returns the host as operators see it.
func (h *HostState) Status() cache.HostStatus {
	st := cache.HostStatus{ID: fmt.Sprintf("%014x", uint64(h.ID)), Name: h.Name, Addrs: slices.Clone(h.Addrs), State: cache.HostBehind,
		Self: h.Self, Primary: h.Primary, Witness: h.Witness, Ephemeral: h.Ephemeral, Votes: h.Votes}
	switch {
	case !h.Linked:
		st.State = cache.HostMissing
	case h.Refused != "" && !h.Listed: // the cluster does not count on it
		st.State = cache.HostRefused
	case h.Restarted:
	case h.Current, h.Witness && h.Listed:
		st.State = cache.HostCurrent
	}
	return st
}

func (o *Order) describeHosts(st *cache.OrderStatus) {
	hosts := o.Hosts()
	if hosts == nil {
		return
	}
	v := o.View()
	st.View, st.Unsaved, st.MinReplicas = v.Number, o.RecordProblem(), o.MinReplicas()
	if o.Current() && o.LacksReplicas() {
		st.UnmetMinReplicas = st.MinReplicas
	}
	if v.IsPair() && v.TakeoverAfter != view.Never {
		st.TakeoverAfter = v.TakeoverAfter
	}
	self := hosts[slices.IndexFunc(hosts, func(h HostState) bool { return h.Self })]
	votersMissing := slices.ContainsFunc(hosts, func(h HostState) bool { return h.Votes && !h.Linked })
	switch {
	case v.HasRemoved(self.ID):
		st.Obstacle, st.Problem = cache.ObstacleRemoved, o.Unready()
		return
	case self.Refused != "":
		st.Obstacle, st.Problem = cache.ObstacleRefused, self.Refused
	case o.Current(), st.Primary != "" && !st.IsPrimary, !votersMissing:
	case self.Current, self.Witness:
		st.Obstacle = cache.ObstacleNoMajority
	default:
		st.Obstacle = cache.ObstacleOutdated
	}
	for _, h := range hosts {
		st.Hosts = append(st.Hosts, h.Status())
	}
	slices.SortStableFunc(st.Hosts, func(a, b cache.HostStatus) int { return cmp.Compare(a.Name, b.Name) })
}

// IsWitness reports whether this member only votes.
func (o *Order) IsWitness() bool { return o.host.Witness }
