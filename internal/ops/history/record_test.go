// SPDX-License-Identifier: Apache-2.0

package history

import (
	"testing"

	"lateral/internal/base/cache"
)

// An eviction is unexpected only on a primary whose policy forbids it. During an upgrade, a replica can have
// the policy noeviction while it repeats the evictions that the primary's policy allows.
func TestOnlyThePrimaryReportsUnexpectedEvictions(t *testing.T) {
	type state struct {
		isPrimary bool
		policy    string
	}
	primary, replica, cachingPrimary := state{true, "noeviction"}, state{false, "noeviction"}, state{true, "volatile-lru"}
	for samples, want := range map[[2]state]int{
		{primary, primary}:        1,
		{replica, replica}:        0,
		{replica, primary}:        0,
		{cachingPrimary, primary}: 0,
	} {
		r := newRecorder()
		r.seconds = 1
		for i, s := range samples {
			database := cache.RegionStatus{Region: "RespDB1", Mode: "ordered", Policy: s.policy}
			database.Stats.Evictions = uint64(44 * i)
			r.recordRegion(&database, 1<<20, &cache.OrderStatus{IsPrimary: s.isPrimary})
		}
		if len(r.findings) != want {
			t.Errorf("findings after the samples %+v = %+v, want %d", samples, r.findings, want)
		}
	}
}
