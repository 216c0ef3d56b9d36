// SPDX-License-Identifier: Apache-2.0

// Package house checks the repository: the direction of imports, the form of the source, and the
// links of the manual. It reads the product as text and does not link it, so it is quick.
package house

import (
	"testing"

	"lateral/internal/testutil/lab"
)

// inRoot runs a check in the root of the module. TestMain cannot do that for all: go test would
// not notice the change of directory, and reuse a result although the files have changed.
func inRoot(t *testing.T) {
	t.Helper()
	lab.Sequential(t)
	t.Chdir(lab.Root(t))
}
