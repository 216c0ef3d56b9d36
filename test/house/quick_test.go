// SPDX-License-Identifier: Apache-2.0

package house

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// costly lists what the tests may compile only under the build tag ci. A package is compiled again for its own
// internal tests, so the two largest have none without the tag.
var costly = []string{
	"github.com/redis/go-redis/v9",
	"lateral/internal/app/node [lateral/internal/app/node.test]",
	"lateral/internal/redis/resp [lateral/internal/redis/resp.test]",
}

// TestProductIsCompiledOnce keeps go test ./... quick. If a package has internal tests, and external ones that import
// its users, go compiles all those users again.
func TestProductIsCompiledOnce(t *testing.T) {
	lab.Slow(t)
	inRoot(t)
	lab.DependOnSource(t)
	out, err := exec.Command("go", "list", "-tags=", "-deps", "-test", "./...").Output()
	if err != nil {
		t.Fatalf("go list: %v", err)
	}
	for line := range strings.SplitSeq(string(out), "\n") {
		if slices.Contains(costly, line) {
			t.Errorf("go test ./... compiles %s: give the files that need it the build tag ci", line)
		}
		compiled, tested, isVariant := strings.Cut(strings.TrimSuffix(line, ".test]"), " [")
		if isVariant && strings.TrimSuffix(compiled, "_test") != tested {
			t.Errorf("%s is compiled again for %s: give either its internal or its external tests the build tag ci", compiled, tested)
		}
	}
}
