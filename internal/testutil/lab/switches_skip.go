// SPDX-License-Identifier: Apache-2.0

package lab

import "testing"

// OnlyExhaustive skips a test case unless LATERAL_EXHAUSTIVE is set. Prefer it to leaving the case
// out of a list: a skipped case appears in the results with its reason, whereas an omitted case
// looks as if it had passed.
func OnlyExhaustive(t testing.TB, reason string) {
	t.Helper()
	if !Exhaustive() {
		t.Skip(reason + ": run it with LATERAL_EXHAUSTIVE=1")
	}
}

// SkipUnderRace skips a test that measures memory or needs full speed, if the race detector is on.
func SkipUnderRace(t testing.TB) {
	t.Helper()
	if Race() {
		t.Skip("depends on memory use or speed: run it without -race")
	}
}
