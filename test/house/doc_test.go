// SPDX-License-Identifier: Apache-2.0

// Package house checks the repository: the direction of imports, the form of the source, and the
// links of the manual. It reads the product as text and does not link it, so it is quick.
package house

import (
	"testing"

	"lateral/internal/testutil/lab"
)

// inRoot changes to the module's root for the rest of the test.
// If TestMain did this, the test cache would track the wrong paths and reuse results after files have changed.
func inRoot(t *testing.T) {
	t.Helper()
	lab.Sequential(t)
	t.Chdir(lab.Root(t))
}
