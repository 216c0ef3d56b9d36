// SPDX-License-Identifier: Apache-2.0

package backing_test

import (
	"strings"
	"testing"

	"lateral/internal/testutil/cluster"
)

// TestKeysBeyondMemorySurviveAFailover writes three times what memory holds through the replica,
// kills the primary, and reads every key back. Most keys can then come only from the tier.
func TestKeysBeyondMemorySurviveAFailover(t *testing.T) {
	run(t, cluster.Options{}, func(r rig) {
		r.turnOn()
		primary := r.AwaitPrimary()
		replica := r.Client(3 - primary) // the hosts are numbered 1 and 2
		for _, request := range everyType {
			replica.Do(strings.Fields(request)...)
		}
		writePages(replica, pages)

		r.Kill(primary)
		expectEveryType(replica)
		expectPages(replica, pages)
	})
}
