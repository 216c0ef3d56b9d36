// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package ci

import (
	"go/build"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
	"lateral/internal/testutil/packagetest"
)

// outputWords runs a bash script after sourcing .ci/gotest.sh and .ci/long.sh, and returns the words that
// it prints.
func outputWords(t *testing.T, script string) []string {
	t.Helper()
	lab.DependOnSource(t)
	return strings.Fields(packagetest.Shell(t, lab.Root(t), `bash -ec "$1"`, "source .ci/gotest.sh; source .ci/long.sh; "+script))
}

func testFiles(t *testing.T) []string {
	return outputWords(t, "git ls-files -co --exclude-standard '*_test.go'")
}

// TestEveryPackageHasOneStep checks that exactly one step runs each package's tests with real processes.
func TestEveryPackageHasOneStep(t *testing.T) {
	steps := map[string]int{"examples/readcache": 1, "packaging/schema": 1} // separate modules, in steps modules and chart
	steps["test/released"] = 1                                              // the gate's step released
	for _, dir := range outputWords(t, `for step in "${release[@]}" "${nightly[@]}"; do
		if [[ $step = processes || -v directories[$step] ]]; then packages_of $step; fi
	done`) {
		steps[filepath.Clean(dir)]++
	}
	for _, file := range testFiles(t) {
		if got := steps[filepath.Dir(file)]; got != 1 {
			t.Errorf("%s belongs to %d steps, want 1", file, got)
		}
	}
}

// TestEveryTestIsSelected checks that no build constraint or misplaced //ci: directive keeps a test out of CI.
func TestEveryTestIsSelected(t *testing.T) {
	test := regexp.MustCompile(`(?m)^func (Test|Fuzz)`)
	validDirectives := regexp.MustCompile(`(?m)^(//ci:(smoke|race|release|large)\n){1,2}func (Test|Fuzz)`)
	anyDirective := regexp.MustCompile(`(?m)^\s*// ?ci:.*`)
	for _, file := range testFiles(t) {
		path := filepath.Join(lab.Root(t), file)
		source, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		if stray := anyDirective.Find(validDirectives.ReplaceAll(source, nil)); stray != nil {
			t.Errorf("%s has %q, want //ci:smoke, //ci:race, //ci:release or //ci:large directly above a test", file, stray)
		}
		compiled := slices.ContainsFunc([][]string{{"ci"}, {"ci", "race"}}, func(tags []string) bool {
			ctx := build.Default
			ctx.BuildTags, ctx.ToolTags = tags, nil
			matches, err := ctx.MatchFile(filepath.Split(path))
			return err == nil && matches
		})
		if !compiled && test.Match(source) {
			t.Errorf("%s has tests, but its build constraints exclude it from every step", file)
		}
	}
}
