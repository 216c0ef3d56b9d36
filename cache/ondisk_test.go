// SPDX-License-Identifier: Apache-2.0

package cache

import (
	"fmt"
	"testing"
)

func TestOnDiskIncludesExactRegions(t *testing.T) {
	st := Status{Regions: []RegionStatus{{Region: "Cache"}, {Region: "Locks", Exact: &ExactStatus{}}}}
	if got := st.OnDisk(); got != nil {
		t.Errorf("without files: %+v", got)
	}
	st.Regions[1].Exact.Disk = &ExactDisk{Bytes: 5, Problem: "full"}
	st.Persistence = &PersistenceStatus{Regions: []string{"Cache"}, Bytes: 7}
	if got := st.OnDisk(); fmt.Sprint(got.Regions, got.Bytes, got.Problems) != "[Cache Locks] 12 [region Locks: full]" {
		t.Errorf("%+v", got)
	}
}
