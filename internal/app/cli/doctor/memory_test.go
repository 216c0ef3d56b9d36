// SPDX-License-Identifier: Apache-2.0

//go:build ci

package doctor

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/ops/doctor"
)

func TestMemoryCheck(t *testing.T) {
	roomy := cache.MemoryStatus{Limit: 1 << 30, Policy: "volatile-lru", Data: 1 << 20, Regions: []cache.RegionMemory{{Region: "Jobs", Data: 1 << 20}}}
	full, refusing := roomy, roomy
	full.Full, refusing.Refusing = true, true
	found := memory([]cache.Status{{Memory: roomy}, {Memory: full}, {Memory: refusing}}, 2<<30).Run(t.Context())
	if len(found) != 4 {
		t.Fatalf("findings = %+v, want 4", found)
	}
	if found[0].Severity != doctor.Ok || found[1].Severity != doctor.Warning || found[2].Severity != doctor.Failure {
		t.Errorf("findings = %+v, want ok, warning and failure", found)
	}
	if !strings.Contains(found[1].Why, "Jobs 1.0 MiB") || !strings.Contains(found[3].Saw, "add up to 3.0 GiB") {
		t.Errorf("findings = %+v, want the largest region and the sum of the limits", found)
	}
}

func TestLimitAboveTheRAMIsAWarning(t *testing.T) {
	running := []cache.Status{{Memory: cache.MemoryStatus{Limit: 400 << 30, Policy: "volatile-lru"}}}
	found := memory(running, 24<<30).Run(t.Context())
	if len(found) != 1 || found[0].Severity != doctor.Warning || !strings.Contains(found[0].Saw, "only 24.0 GiB") {
		t.Errorf("findings = %+v, want a warning about 24 GiB of RAM", found)
	}
}
