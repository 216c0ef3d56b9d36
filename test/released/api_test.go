// SPDX-License-Identifier: Apache-2.0

//go:build ci

package released

import (
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/release"
)

// public are the packages that programs import.
var public = []string{"lateral", "lateral/cache", "lateral/ccf", "lateral/fields", "lateral/httpsession", "lateral/lateraltest",
	"lateral/metrics", "lateral/scsstore", "lateral/secret", "lateral/web"}

func TestPublicAPI(t *testing.T) {
	lab.Long(t)
	lab.DependOnSource(t)
	t.Parallel()
	tool := lab.Tool(t, "bin/apidiff")
	if _, err := os.Stat(tool); err != nil {
		lab.Missing(t, "needs apidiff in "+filepath.Dir(tool))
	}
	apidiff := func(t *testing.T, dir string, args ...string) string {
		t.Helper()
		var stderr strings.Builder
		cmd := exec.CommandContext(t.Context(), tool, args...)
		cmd.Dir, cmd.Stderr = dir, &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s in %s: %v\n%s", cmd, dir, err, &stderr)
		}
		return string(out)
	}
	for _, r := range []release.Release{release.Latest()} {
		t.Run(r.Name, func(t *testing.T) {
			source := r.Source(t)
			exported := filepath.Join(t.TempDir(), "exported")
			for _, pkg := range public {
				if _, err := os.Stat(filepath.Join(source, strings.TrimPrefix(pkg, "lateral"))); os.IsNotExist(err) {
					continue // the package is newer than the release
				}
				apidiff(t, source, "-w", exported, pkg)
				// The exit status is 0 whatever the report says.
				if report := withoutMoves(apidiff(t, lab.Root(t), "-incompatible", exported, pkg)); report != "" {
					t.Errorf("%s is incompatible with %s:\n%s", pkg, r.Name, report)
				}
			}
		})
	}
}

var (
	changedType  = regexp.MustCompile(`: changed from (.+) to (.+)`)
	internalPath = regexp.MustCompile(`lateral/internal/[\w/]+\.\w+`)
)

// withoutMoves drops the changes in which only the name or the package of an internal type differs. A program knows
// the type by its public alias alone, and TestPublicAliases compares what that offers.
func withoutMoves(report string) (rest string) {
	for line := range strings.Lines(report) {
		types := changedType.FindStringSubmatch(internalPath.ReplaceAllString(line, "internal/"))
		if types == nil || types[1] != types[2] {
			rest += line
		}
	}
	return rest
}

func TestWithoutMoves(t *testing.T) {
	const moved = "- T: changed from lateral/internal/a.T to lateral/internal/ops/b.U\n"
	const broken = "- T: changed from lateral/internal/a.T to *lateral/internal/ops/b.T\n- F: changed from func() to func(int)\n- G: removed\n"
	if got := withoutMoves(moved + broken); got != broken {
		t.Errorf("withoutMoves = %q, want only the incompatible changes", got)
	}
}
