// SPDX-License-Identifier: Apache-2.0

// Package mutanttest assigns each rule of package mutant the test that is to notice its absence,
// and runs those tests.
package mutanttest

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"lateral/internal/mutant"
	"lateral/internal/testutil/lab"
)

// A Schedule is a rule without which a plan of package sim breaks a promise. The plan is saved there, as
// testdata/mutants/RULE.plan.
type Schedule struct {
	Rule    mutant.Rule
	Flavour string // of the schedules to search if the saved plan no longer does; "": all
}

// A Test is a test function that fails without a rule.
type Test struct {
	Rule    mutant.Rule
	Package string // directory, from the top of the repository
	Command string // the name of the function, and any flags for it
}

// maxTries bounds the runs of a test without its rule. The ids of nodes and the order of goroutines are random,
// and some rules matter only for some of them, as when the node with the larger id dials.
const maxTries = 25

// Run has a subtest for each rule, which requires the rule's test to pass with all rules on, and
// to fail with this one off. It builds one binary per package. It skips unless the run is full.
func Run(t *testing.T, tests []Test) {
	lab.Long(t)
	r := runner{root: lab.Root(t), dir: t.TempDir(), binaries: map[string]string{}}
	passed := map[Test]bool{}
	for _, test := range tests {
		t.Run(string(test.Rule), func(t *testing.T) {
			control := Test{Package: test.Package, Command: test.Command}
			if !passed[control] {
				out, err := r.run(t, control)
				if err != nil || !strings.Contains(out, "--- PASS: "+test.name()+" ") {
					t.Fatalf("%s does not pass with all rules on: %v\n%s", test.Command, err, out)
				}
				passed[control] = true
			}
			out, err := r.run(t, test)
			for try := 1; err == nil && try < maxTries; try++ {
				out, err = r.run(t, test)
			}
			if err == nil || !strings.Contains(out, "--- FAIL: "+test.name()+" ") {
				t.Fatalf("%s in %s reports no failure without this rule: %v\n%s", test.Command, test.Package, err, out)
			}
			t.Logf("%s fails:\n%.400s", test.Command, out)
		})
	}
}

func (test Test) name() string { return strings.Fields(test.Command)[0] }

type runner struct {
	root, dir string
	binaries  map[string]string // by package
}

// run returns the output of a test with its rule, if any, off.
func (r *runner) run(t *testing.T, test Test) (string, error) {
	args := []string{"-test.v", "-test.failfast", "-test.run", "^" + test.name() + "$"}
	args = append(args, strings.Fields(test.Command)[1:]...)
	cmd := exec.CommandContext(t.Context(), r.binary(t, test.Package), args...)
	cmd.Dir = filepath.Join(r.root, test.Package)
	cmd.Env = append(os.Environ(), mutant.Env+"="+string(test.Rule))
	out, err := cmd.CombinedOutput()
	return string(out), err
}

// binary returns the test binary of a package with the switches compiled in.
func (r *runner) binary(t *testing.T, pkg string) string {
	if binary, ok := r.binaries[pkg]; ok {
		return binary
	}
	binary := filepath.Join(r.dir, strings.ReplaceAll(pkg, "/", "_")+".test")
	cmd := exec.CommandContext(t.Context(), "go", "test", "-c", "-vet=off", "-ldflags=-s -w", "-tags", "mutants", "-o", binary, "./"+pkg)
	cmd.Dir = r.root
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", cmd, err, out)
	}
	r.binaries[pkg] = binary
	return binary
}
