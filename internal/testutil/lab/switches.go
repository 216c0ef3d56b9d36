// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"bytes"
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
)

// A testSwitch is a variable that steers the tests. The program warns of each variable with its prefix that it does not
// know, so a test process renames the switches before it starts anything. Child tests inherit the new names.
type testSwitch struct{ given, inherited string }

var (
	fullSwitch       = newTestSwitch("LATERAL_FULL")
	exhaustiveSwitch = newTestSwitch("LATERAL_EXHAUSTIVE")
	requireSwitch    = newTestSwitch("LATERAL_REQUIRE")
	checkoutsSwitch  = newTestSwitch("LATERAL_CHECKOUTS")
	mutantSwitch     = newTestSwitch("LATERAL_MUTANT")
)

func newTestSwitch(name string) testSwitch {
	s := testSwitch{name, strings.Replace(name, "LATERAL", "LAB", 1)}
	if value, isSet := os.LookupEnv(name); isSet {
		_ = os.Setenv(s.inherited, value) // both calls fail only for an invalid name
		_ = os.Unsetenv(name)
	}
	return s
}

// value also reads the given name, because go test caches a result by the variables that the test has read.
func (s testSwitch) value() string { return cmp.Or(os.Getenv(s.given), os.Getenv(s.inherited)) }

// Mutant returns the rule that LATERAL_MUTANT asks a soak run to turn off, or "".
func Mutant() string { return mutantSwitch.value() }

// CI reports whether the test was built with the tag ci, which adds the tests that go test ./... leaves to .ci/run.
func CI() bool { return slices.Contains(strings.Split(BuildSetting("-tags"), ","), "ci") }

// Slow leaves a single test that computes for about a second or more to the gate. A whole file of such
// tests gets the build tag ci instead, which also saves compiling it.
func Slow(t testing.TB) {
	t.Helper()
	if !CI() {
		t.Skip("is slow: run it with -tags ci")
	}
}

// Full reports whether LATERAL_FULL asks for the tests of real processes, Java nodes,
// browsers and packages.
func Full() bool { return fullSwitch.value() != "" }

// Long skips such a test unless the run is full: go test ./... is to stay quick.
func Long(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("takes long: run it with LATERAL_FULL=1")
	}
}

// Exhaustive reports whether LATERAL_EXHAUSTIVE asks for all seeds, sizes and clients.
func Exhaustive() bool { return exhaustiveSwitch.value() != "" }

// Count returns all in an exhaustive run, and else few.
func Count[T any](few, all T) T {
	if Exhaustive() {
		return all
	}
	return few
}

// Heavy skips a test that computes for seconds and has no smaller form, unless the
// run is exhaustive.
func Heavy(t testing.TB) {
	t.Helper()
	if !Exhaustive() {
		t.Skip("computes for long: run it with LATERAL_EXHAUSTIVE=1")
	}
}

// Missing skips a test that lacks root or a tool that .ci/run installs, with the reason:
// "needs …". With LATERAL_REQUIRE the test fails instead, so that CI omits nothing silently.
// A test that lacks what no installation provides, such as a kernel feature, calls t.Skip.
func Missing(t testing.TB, reason string) {
	t.Helper()
	if requireSwitch.value() != "" {
		t.Fatalf("LATERAL_REQUIRE is set, but this test %s", reason)
	}
	t.Skip(reason)
}

// Sequential skips a test that computes on one goroutine if the race detector is on, which could
// find nothing there and takes ten times as long.
func Sequential(t testing.TB) {
	t.Helper()
	if Race() {
		t.Skip("has one goroutine: run it without -race")
	}
}

// Root returns the top directory of the repository.
func Root(t testing.TB) string {
	t.Helper()
	dir, err := os.Getwd()
	if err != nil {
		t.Fatal(err)
	}
	for {
		if _, err := os.Stat(filepath.Join(dir, "cmd", "lateral")); err == nil {
			return dir
		}
		parent := filepath.Dir(dir)
		if parent == dir {
			t.Fatal("the working directory is not in Lateral's source tree")
		}
		dir = parent
	}
}

// Tool returns a path below .ci/.tools, where .ci/run and the tests keep what they download
// or build between runs. It need not exist.
func Tool(t testing.TB, name string) string {
	t.Helper()
	return filepath.Join(Root(t), ".ci", ".tools", name)
}

// Checkouts returns the directory with checkouts of other projects, each under the name of its
// repository: LATERAL_CHECKOUTS, or the one that ".ci/run checkouts" fills. It need not exist.
func Checkouts(t testing.TB) string {
	t.Helper()
	if dir := checkoutsSwitch.value(); dir != "" {
		return dir
	}
	return Tool(t, "checkouts")
}

// Child is the environment variable by which a test binary tells a copy of itself what to do.
// Each package defines its values. It is no switch for people.
const Child = "LAB_TEST_CHILD"

// SkipLikeChild takes the output of a child that has run this test with -test.v and succeeded.
// Success alone is also the result of a test that was skipped, or not found.
func SkipLikeChild(t testing.TB, output []byte) {
	t.Helper()
	if bytes.Contains(output, []byte("--- SKIP")) {
		t.Skipf("in a child process:\n%s", output)
	}
	if !bytes.Contains(output, []byte("--- PASS: "+t.Name())) {
		t.Errorf("the child process did not run the test:\n%s", output)
	}
}
