// SPDX-License-Identifier: Apache-2.0

package order

import (
	"cmp"
	"fmt"
	"slices"

	"lateral/cache"
	"lateral/internal/db/order/view"
)

// Status returns the host as operators see it.
func (h *HostState) Status() cache.HostStatus {
	st := cache.HostStatus{ID: fmt.Sprintf("%014x", uint64(h.ID)), Name: h.Name, Addrs: slices.Clone(h.Addrs), State: cache.HostBehind,
		Self: h.Self, Primary: h.Primary, Witness: h.Witness, Ephemeral: h.Ephemeral, Votes: h.Votes, CannotVote: h.CannotVote}
	switch {
	case !h.Linked, h.Silent:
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
	out := o.output()
	votersMissing := slices.ContainsFunc(hosts, func(h HostState) bool { return h.Votes && !h.Linked })
	switch {
	case v.HasRemoved(self.ID):
		st.Obstacle, st.Problem = cache.ObstacleRemoved, o.Unready()
		return
	case out.Apart:
		st.Obstacle = cache.ObstacleUnrelated
	case self.Refused != "":
		st.Obstacle, st.Problem = cache.ObstacleRefused, self.Refused
	case isDeadlocked(hosts):
		st.Obstacle = cache.ObstacleNoMajority
	case o.Current(), st.Primary != "" && !st.IsPrimary:
	case out.LacksWrites && slices.ContainsFunc(hosts, func(h HostState) bool { return !h.Linked }):
		st.Obstacle = cache.ObstacleLacksWrites
	case !votersMissing:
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

func (o *Order) output() view.Output {
	o.mu.Lock()
	defer o.mu.Unlock()
	return o.views.out
}

// isDeadlocked reports whether writes wait for a missing copy, which too few hosts can store a vote to leave out.
// The primary may have its lease meanwhile, since promises need no disk.
func isDeadlocked(hosts []HostState) bool {
	voters, able := 0, 0
	for _, h := range hosts {
		voters += int(bit(h.Votes))
		able += int(bit(h.Votes && h.Linked && !h.CannotVote))
	}
	awaited := slices.ContainsFunc(hosts, func(h HostState) bool { return h.Current && !h.Linked })
	return awaited && able <= voters/2 && slices.ContainsFunc(hosts, func(h HostState) bool { return h.CannotVote })
}

// IsWitness reports whether this member only votes.
func (o *Order) IsWitness() bool { return o.host.Witness }
