// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"fmt"
	"testing"
)

func TestOnDiskIncludesExactRegions(t *testing.T) {
	st := Status{Regions: []RegionStatus{{Region: "Cache"}, {Region: "Locks", Exact: &ExactStatus{}}}}
	if got := st.OnDisk(); got != nil {
		t.Errorf("OnDisk without files = %+v, want nil", got)
	}
	st.Regions[1].Exact.Disk = &ExactDisk{Bytes: 5, Problem: "full"}
	st.Persistence = &PersistenceStatus{Regions: []string{"Cache"}, Bytes: 7}
	if got := st.OnDisk(); fmt.Sprint(got.Regions, got.Bytes, got.Problems) != "[Cache Locks] 12 [region Locks: full]" {
		t.Errorf("OnDisk = %+v, want both regions, 12 bytes and the problem of Locks", got)
	}
}
