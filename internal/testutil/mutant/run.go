// SPDX-License-Identifier: Apache-2.0

package mutant

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/testutil/lab"
)

// maxTries bounds how often a test is rerun with its rule switched off until it fails. Node IDs and
// goroutine scheduling are random, and some rules matter only in some runs, for example when the
// node with the larger ID dials.
const maxTries = 25

// Run runs a subtest for each rule whose test is in a package that selects accepts. The rule's test
// must pass with all rules on, and fail with the rule switched off. Run builds one test binary per
// package, and is skipped unless LATERAL_FULL is set.
func Run(t *testing.T, selects func(pkg string) bool) {
	lab.Long(t)
	r := runner{root: lab.Root(t), dir: t.TempDir(), binaries: map[string]string{}}
	r.overlay = lab.Overlay(t, r.dir, Sources(t))
	passed := map[[2]string]bool{}
	for _, rule := range Rules(t) {
		if rule.Package == "" || !selects(rule.Package) {
			continue
		}
		t.Run(rule.Name, func(t *testing.T) {
			// Several rules can share a test, so check only once that it passes with all rules on.
			test := [2]string{rule.Package, rule.Command}
			if !passed[test] {
				out, err := r.run(t, rule, "")
				if err != nil || !strings.Contains(out, "--- PASS: "+rule.test()+" ") {
					t.Fatalf("%s does not pass with all rules on: %v\n%s", rule.Command, err, out)
				}
				passed[test] = true
			}
			out, err := r.run(t, rule, rule.Name)
			for try := 1; err == nil && try < maxTries; try++ {
				out, err = r.run(t, rule, rule.Name)
			}
			if err == nil || !strings.Contains(out, "--- FAIL: "+rule.test()+" ") {
				t.Fatalf("%s in %s reports no failure without this rule: %v\n%s", rule.Command, rule.Package, err, out)
			}
			t.Logf("%s fails:\n%.400s", rule.Command, out)
		})
	}
}

// test returns the name of the rule's test function.
func (r Rule) test() string { return strings.Fields(r.Command)[0] }

type runner struct {
	root, dir, overlay string
	binaries           map[string]string // by package
}

// run runs a rule's test and returns its output. The argument off names the rule to switch off, or
// is "" for none.
func (r *runner) run(t *testing.T, rule Rule, off string) (string, error) {
	args := []string{"-test.v", "-test.failfast", "-test.run", "^" + rule.test() + "$"}
	args = append(args, strings.Fields(rule.Command)[1:]...)
	cmd := exec.CommandContext(t.Context(), r.binary(t, rule.Package), args...)
	cmd.Dir = filepath.Join(r.root, rule.Package)
	cmd.Env = append(os.Environ(), Env+"="+off)
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// binary returns the test binary of a package with the switches compiled in.
func (r *runner) binary(t *testing.T, pkg string) string {
	if binary, ok := r.binaries[pkg]; ok {
		return binary
	}
	binary := filepath.Join(r.dir, strings.ReplaceAll(pkg, "/", "_")+".test")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-tags=ci", "-vet=off", "-ldflags=-s -w", "-overlay", r.overlay, "-o", binary, "./"+pkg)
	cmd.Dir = r.root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	r.binaries[pkg] = binary
	return binary
}
