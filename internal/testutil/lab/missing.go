// SPDX-License-Identifier: Apache-2.0

package lab

import (
	"os"
	"runtime/debug"
	"slices"
	"strings"
	"testing"
)

// Long skips a test of real processes, Java nodes, browsers or packages unless
// LATERAL_FULL is set, or LATERAL_REQUIRE, as in CI: go test ./... is to take about a
// minute.
func Long(t testing.TB) {
	t.Helper()
	if !Full() {
		t.Skip("takes long: run it with LATERAL_FULL=1")
	}
}

// Full reports whether such tests are asked for.
func Full() bool { return os.Getenv("LATERAL_FULL") != "" || os.Getenv("LATERAL_REQUIRE") != "" }

// Missing skips a test that lacks something, with the reason: "needs …". Where
// the environment variable LATERAL_REQUIRE contains what, as in CI, the test
// fails instead, so that nothing is left out in silence.
func Missing(t testing.TB, what, reason string) {
	t.Helper()
	if strings.Contains(os.Getenv("LATERAL_REQUIRE"), what) {
		t.Fatalf("LATERAL_REQUIRE contains %q, but this test %s", what, reason)
	}
	t.Skip(reason)
}

// Exhaustive reports whether tests are to run all their seeds and sizes: with
// LATERAL_FULL or LATERAL_EXHAUSTIVE. CI runs those once, without the race detector.
func Exhaustive() bool {
	return os.Getenv("LATERAL_FULL") != "" || os.Getenv("LATERAL_EXHAUSTIVE") != ""
}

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

// Sequential skips a test that computes on one goroutine if the race detector is on, which could
// find nothing there and takes ten times as long.
func Sequential(t testing.TB) {
	t.Helper()
	if info, ok := debug.ReadBuildInfo(); ok && slices.Contains(info.Settings, debug.BuildSetting{Key: "-race", Value: "true"}) {
		t.Skip("has one goroutine: run it without -race")
	}
}
