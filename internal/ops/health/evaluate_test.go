// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

func TestReplicaWithoutAVoteDoesNotTakeOver(t *testing.T) {
	o := &cache.OrderStatus{TakeoverAfter: time.Minute, Hosts: []cache.HostStatus{
		{Name: "a", State: cache.HostCurrent, Primary: true, Votes: true},
		{Name: "b", State: cache.HostMissing},
		{Name: "c", State: cache.HostCurrent, Ephemeral: true}}}
	if s := databaseSurvival(o); s.Hosts != 0 {
		t.Errorf("survival = %+v, want 0 hosts", s)
	}
}

func TestSurvivalCountsOnlyVotesThatCanBeCast(t *testing.T) {
	current := cache.HostStatus{State: cache.HostCurrent, Votes: true}
	missing := cache.HostStatus{State: cache.HostMissing, Votes: true}
	diskless := cache.HostStatus{State: cache.HostCurrent, Votes: true, CannotVote: true}
	for _, c := range []struct {
		others []cache.HostStatus
		want   int
	}{
		{[]cache.HostStatus{current, current}, 1},
		{[]cache.HostStatus{current, missing}, 0},
		{[]cache.HostStatus{current, diskless}, 0},
		{[]cache.HostStatus{current, current, current, missing}, 1},
	} {
		primary := cache.HostStatus{Name: "a", State: cache.HostCurrent, Votes: true, Primary: true}
		s := databaseSurvival(&cache.OrderStatus{Hosts: append(c.others, primary)})
		if s.Hosts != c.want || strings.Contains(s.Text[0], "lateral takeover") != (c.want == 0) {
			t.Errorf("with the other hosts %+v: survival = %+v, want %d hosts", c.others, s, c.want)
		}
	}
}

func TestHostWithoutAClusterPromisesNothing(t *testing.T) {
	s := survivalOf(new(ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleLeft})), []Host{{OnDisk: true}})
	if s.Restart || s.Hosts != 0 || len(s.Text) != 1 {
		t.Errorf("survival = %+v, want no guarantees", s)
	}
}

func TestEachLossOfWritesIsListed(t *testing.T) {
	n := ofOrder(cache.OrderStatus{Partitions: []cache.Partition{
		{Loser: "b/s", Changed: 1, Files: []string{"x"}}, {Loser: "b/s", Changed: 2, Ended: time.Unix(9, 0)}}})
	listed := mergeProblems(nil, Of(n).Select(func(c *Condition) bool { return c.Code == Partition }))
	if len(listed) != 2 || !strings.Contains(listed[0].Remedy, "lateral restore") || strings.Contains(listed[1].Remedy, "lateral restore") {
		t.Errorf("problems = %+v, want two, with a restore command only in the first", listed)
	}
}
