// SPDX-License-Identifier: Apache-2.0

package cli

import (
	"testing"

	"lateral/internal/base/cache"
)

func TestLeaveNeedsAnHeirOfExactRegions(t *testing.T) {
	self := cache.ExactMember{Name: "a/s", Role: "leader", Reachable: true}
	for _, c := range []struct {
		other         cache.ExactMember
		problem, want string
	}{
		{cache.ExactMember{Role: "voter", Reachable: true}, "", ""},
		{cache.ExactMember{Role: "voter", Reachable: true}, "no majority", "Locks"},
		{cache.ExactMember{Role: "voter"}, "", "Locks"},
		{cache.ExactMember{Role: "voter", Reachable: true, Witness: true}, "", "Locks"},
		{cache.ExactMember{Role: "outside", Reachable: true}, "", "Locks"},
	} {
		c.other.Name = "b/s"
		st := cache.Status{Host: "a", Service: "s", Regions: make([]cache.RegionStatus, 2)}
		st.Regions[1].Region = "Locks"
		st.Regions[1].Exact = &cache.ExactStatus{Group: "g", Problem: c.problem, Members: []cache.ExactMember{self, c.other}}
		if got := exactRegionNeeding(&st); got != c.want {
			t.Errorf("%+v: got %q, want %q", c, got, c.want)
		}
	}
}
