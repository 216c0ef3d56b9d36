// SPDX-License-Identifier: Apache-2.0

//go:build ci

package pipelines

import (
	"fmt"
	"testing"

	"lateral/internal/testutil/lab"
)

// Random pipelines get the same replies, and leave the same keys, with a failover as without one.
func TestFailoverIsOnlyAPause(t *testing.T) {
	for seed := range Combinations * lab.Count[uint64](1, 20) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			t.Parallel()
			Check(t, seed)
		})
	}
}
