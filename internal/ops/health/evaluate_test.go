// SPDX-License-Identifier: Apache-2.0

package health

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
)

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

// If the only host with a working disk is lost, writes are refused.
func TestSurvivalNeedsAWorkingDisk(t *testing.T) {
	primary := cache.HostStatus{Name: "a", State: cache.HostCurrent, Votes: true, Primary: true}
	fullDisk := cache.HostStatus{State: cache.HostCurrent, Votes: true, CannotStore: true}
	for isWitness, want := range map[bool]int{true: 0, false: 1} {
		third := cache.HostStatus{State: cache.HostCurrent, Votes: true, Witness: isWitness}
		if s := databaseSurvival(&cache.OrderStatus{Hosts: []cache.HostStatus{primary, fullDisk, third}}); s.Hosts != want {
			t.Errorf("the third host is a witness: %v; survival = %+v, want %d hosts", isWitness, s, want)
		}
	}
}

func TestHostWithoutAClusterPromisesNothing(t *testing.T) {
	s := survivalOf(new(ofOrder(cache.OrderStatus{Obstacle: cache.ObstacleLeft})), []Host{{OnDisk: true}})
	if s.Restart || s.Hosts != 0 || len(s.Text) != 1 {
		t.Errorf("survival = %+v, want no guarantees", s)
	}
}
