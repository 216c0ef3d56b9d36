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
	found := memory([]cache.Status{{Memory: roomy}, {Memory: roomy}}, 1<<30).Run(t.Context())
	if len(found) != 3 || !strings.Contains(found[0].Saw, "data takes 1.0 MiB") || !strings.Contains(found[2].Saw, "add up to 2.0 GiB") {
		t.Errorf("findings = %+v, want the use of each service, and the sum of the limits", found)
	}
}

func TestLimitAboveTheRAMIsAWarning(t *testing.T) {
	running := []cache.Status{{Memory: cache.MemoryStatus{Limit: 400 << 30, Policy: "volatile-lru"}}}
	found := memory(running, 24<<30).Run(t.Context())
	if len(found) != 1 || found[0].Severity != doctor.Warning || !strings.Contains(found[0].Saw, "only 24.0 GiB") {
		t.Errorf("findings = %+v, want a warning about 24 GiB of RAM", found)
	}
}
