// SPDX-License-Identifier: Apache-2.0

package service

import (
	"math"
	"testing"

	"lateral/internal/ops/sysinfo"
)

func TestPlanInSharedCgroup(t *testing.T) {
	t.Setenv("GOMEMLIMIT", "")
	bounds := memoryBounds{ram, {Source: "/unit/memory.max", Bytes: 512 * mib}, {Source: "/memory.max", Bytes: 2048 * mib, Shared: true}}
	for name, c := range map[string]struct {
		limit, inUnit, inSlice int64 // MiB
		most, takenFromKeys    int64
	}{
		"alone":                          {512, 0, 0, 489, 0},
		"beside a readiness probe":       {512, 7, 7, 489, 0},
		"in a slice with room":           {512, 0, 1000, 489, 0},
		"beside an application":          {128, 350, 350, 146, 0},
		"in a slice that is nearly full": {128, 0, 1886, 146, 0},
		"maxmemory does not fit":         {512, 150, 150, 342, 63},
		"the others have taken it all":   {128, 600, 600, 26, 71},
	} {
		used := map[string]int64{"/unit/memory.max": c.inUnit * mib, "/memory.max": c.inSlice * mib}
		p := bounds.plan(c.limit*mib, ram.Bytes, bounds.leftByOthers(func(b sysinfo.MemoryBound) int64 { return used[b.Source] }))
		if _, overhead := p.headroom(0); p.ceiling/mib != c.most || overhead/mib != c.takenFromKeys {
			t.Errorf("%s: at most %d MiB, with %d MiB taken from the keys; want %d and %d", name, p.ceiling/mib, overhead/mib, c.most, c.takenFromKeys)
		}
	}
}

func TestShareShrinksAtOnceAndRecoversLater(t *testing.T) {
	var s cgroupShare
	s.note(math.MaxInt64)
	s.note(100 * mib)
	for tick := range lastingTicks {
		if s.least() != 100*mib {
			t.Fatalf("%d seconds after the peak, the share is %d MiB, want 100", tick, s.least()/mib)
		}
		s.note(400 * mib)
	}
	if s.least() != 400*mib {
		t.Errorf("the share stays at %d MiB, want 400", s.least()/mib)
	}
}
