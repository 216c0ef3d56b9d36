// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"testing"

	"lateral/internal/testutil/mutant"
)

// TestMutants switches each rule of this package off in turn and requires a test to fail.
func TestMutants(t *testing.T) {
	mutant.Run(t, func(pkg string) bool { return pkg == "internal/regions/exact/consensus" })
}
