// SPDX-License-Identifier: Apache-2.0

package house

import (
	"os/exec"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// costly lists the slow-to-compile packages that tests may use only with the build tag ci.
// The entries with brackets are packages that Go recompiles for their own internal tests.
var costly = []string{
	"github.com/redis/go-redis/v9",
	"lateral/internal/app/node [lateral/internal/app/node.test]",
	"lateral/internal/redis/resp [lateral/internal/redis/resp.test]",
}

// TestProductIsCompiledOnce keeps go test ./... quick.
// If a package has internal tests, Go recompiles every dependent package that its external tests import.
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
