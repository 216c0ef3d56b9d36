// SPDX-License-Identifier: Apache-2.0

package sim

import (
	"testing"

	"lateral/internal/testutil/lab"
)

// TestTier runs the schedules with a backing tier, of which TestSchedules has few.
func TestTier(t *testing.T) { runPlans(t, plansOf(tierFlavour, lab.Count(8, 500))) }
