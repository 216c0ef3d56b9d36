// SPDX-License-Identifier: Apache-2.0

package lab

import "testing"

// OnlyExhaustive skips a case of a test unless the run is exhaustive. A case that is skipped with its reason
// shows in the results, whereas a case that is cut from its list looks as if it had passed.
func OnlyExhaustive(t testing.TB, reason string) {
	t.Helper()
	if !Exhaustive() {
		t.Skip(reason + ": run it with LATERAL_EXHAUSTIVE=1")
	}
}
