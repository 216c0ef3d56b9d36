// SPDX-License-Identifier: Apache-2.0

package history

import (
	"testing"

	"lateral/internal/base/cache"
)

// Only the primary judges a database's evictions. During an upgrade, a replica can have the policy
// noeviction while it repeats the evictions that the primary's policy allows.
func TestOnlyThePrimaryReportsUnexpectedEvictions(t *testing.T) {
	for isPrimary, want := range map[bool]int{true: 1, false: 0} {
		r := newRecorder()
		r.seconds = 1
		database := cache.RegionStatus{Region: "RespDB1", Mode: "ordered", Policy: "noeviction"}
		database.Stats.Evictions = 44
		r.recordRegion(&database, 1<<20, &cache.OrderStatus{IsPrimary: isPrimary})
		if len(r.findings) != want {
			t.Errorf("findings with IsPrimary=%t: %+v, want %d", isPrimary, r.findings, want)
		}
	}
}
