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

// A testSwitch is an environment variable that controls which tests run. The lateral program warns
// about unknown variables that begin with LATERAL, so a test process renames each switch from
// LATERAL_X (given) to LAB_X (inherited) before it starts anything. Child test processes inherit
// the new names.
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

// value returns the switch's value. It also reads the original name, because go test keys its
// cached results on the variables that a test reads.
func (s testSwitch) value() string { return cmp.Or(os.Getenv(s.given), os.Getenv(s.inherited)) }

// Mutant returns the rule that LATERAL_MUTANT asks a soak run to turn off, or "".
func Mutant() string { return mutantSwitch.value() }

// CI reports whether the test was built with the tag ci. The tag enables tests that .ci/run
// includes and a plain "go test ./..." leaves out.
func CI() bool { return slices.Contains(strings.Split(BuildSetting("-tags"), ","), "ci") }

// Slow skips a test unless it was built with the tag ci, as in the checks that run for each commit.
// Use it for a single test that computes for about a second or more. Give a whole file of slow
// tests the build tag ci instead, which also avoids compiling the file.
func Slow(t testing.TB) {
	t.Helper()
	if !CI() {
		t.Skip("is slow: run it with -tags ci")
	}
}

// Full reports whether LATERAL_FULL is set, which enables the tests that use real processes, Java
// nodes, browsers and packages.
func Full() bool { return fullSwitch.value() != "" }

// Long skips the test unless LATERAL_FULL is set. It keeps "go test ./..." fast.
func Long(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("takes long: run it with LATERAL_FULL=1")
	}
}

// Exhaustive reports whether LATERAL_EXHAUSTIVE is set, which makes tests use all their seeds,
// sizes and clients.
func Exhaustive() bool { return exhaustiveSwitch.value() != "" }

// Count returns all if LATERAL_EXHAUSTIVE is set, and few otherwise.
func Count[T any](few, all T) T {
	if Exhaustive() {
		return all
	}
	return few
}

// Heavy skips the test unless LATERAL_EXHAUSTIVE is set. Use it for a test that computes for
// seconds and cannot be scaled down.
func Heavy(t testing.TB) {
	t.Helper()
	if !Exhaustive() {
		t.Skip("computes for long: run it with LATERAL_EXHAUSTIVE=1")
	}
}

// Missing skips a test that needs root or a tool that .ci/run installs. The reason should begin
// with "needs". If LATERAL_REQUIRE is set the test fails instead, so that CI skips nothing
// silently. For something that cannot be installed, such as a kernel feature, call t.Skip directly.
func Missing(t testing.TB, reason string) {
	t.Helper()
	if requireSwitch.value() != "" {
		t.Fatalf("LATERAL_REQUIRE is set, but this test %s", reason)
	}
	t.Skip(reason)
}

// Sequential skips a single-goroutine test when the race detector is on. The detector could find
// nothing in that test, and makes it ten times slower.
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

// Checkouts returns the directory that holds checkouts of other projects, each named after its
// repository. It is LATERAL_CHECKOUTS if set, and otherwise the directory that ".ci/run checkouts"
// fills. It need not exist.
func Checkouts(t testing.TB) string {
	t.Helper()
	if dir := checkoutsSwitch.value(); dir != "" {
		return dir
	}
	return Tool(t, "checkouts")
}

// Child is the environment variable through which a test binary passes instructions to a child
// process. Each package defines its own values. It is not meant to be set by hand.
const Child = "LAB_TEST_CHILD"

// SkipLikeChild checks the output of a child process that ran this test with -test.v and exited
// successfully. It skips the test if the child skipped it, and fails the test if the child did not
// run it. The exit status alone does not distinguish those cases from a pass.
func SkipLikeChild(t testing.TB, output []byte) {
	t.Helper()
	if bytes.Contains(output, []byte("--- SKIP")) {
		t.Skipf("in a child process:\n%s", output)
	}
	if !bytes.Contains(output, []byte("--- PASS: "+t.Name())) {
		t.Errorf("the child process did not run the test:\n%s", output)
	}
}
