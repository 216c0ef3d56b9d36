// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"testing"

	"lateral/internal/mutant/mutanttest"
)

// TestMutants switches each rule of this package off in turn and requires a test to fail.
func TestMutants(t *testing.T) { mutanttest.Run(t, mutanttest.Raft) }
