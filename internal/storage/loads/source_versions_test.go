// SPDX-License-Identifier: Apache-2.0

package loads

import (
	"fmt"
	"testing"
	"time"
)

// The number of remembered versions is bounded, and the recently used keys are the ones that stay.
func TestVersionsAreBounded(t *testing.T) {
	v := &SourceVersions{Retention: time.Second}
	for i := range maxVersions/2 + 1 {
		v.Raise(1000, fmt.Sprint(i), 9)
	}
	if v.Raise(1000, "0", 8) || len(v.young) != 1 || len(v.old) != maxVersions/2 {
		t.Errorf("%d young, %d old; want 1 and maxVersions/2, with key 0 still remembered", len(v.young), len(v.old))
	}
	v.Raise(1000, "1", 9) // using the key moves it back to the young generation
	for i := range maxVersions / 2 {
		v.Raise(1000, fmt.Sprint("more", i), 9)
	}
	if !v.Raise(1000, "0", 8) || v.Raise(1000, "1", 8) {
		t.Error("want the unused key 0 forgotten and the recently used key 1 remembered")
	}
	if len(v.young)+len(v.old) > maxVersions || v.forgotten == 0 {
		t.Errorf("%d young, %d old, %d forgotten; want at most maxVersions kept and some forgotten", len(v.young), len(v.old), v.forgotten)
	}
}
