// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"testing"

	"lateral/internal/testutil/mutant"
)

// TestMutants disables this package's listed safety rules one at a time, and requires a test to
// fail for each.
func TestMutants(t *testing.T) {
	mutant.Run(t, func(pkg string) bool { return pkg == "internal/regions/exact/consensus" })
}
