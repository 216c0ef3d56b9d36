// SPDX-License-Identifier: Apache-2.0

package service

import "testing"

func TestNextUnusable(t *testing.T) {
	const limit, live = 3200, 1600
	nearBound := heapState{live: live, room: 800, gaps: 200, free: 900, mapped: 800 << 20, mappable: 1000 << 20, grown: true, needsRuns: true}
	with := func(change func(h *heapState)) heapState {
		h := nearBound
		change(&h)
		return h
	}
	for name, c := range map[string]struct {
		overhead int64
		heap     heapState
		want     int64
	}{
		"gaps that are garbage": {0, heapState{live: live, room: 800, gaps: 700}, 0},
		"room again":            {800, heapState{live: live, room: 800, gaps: 900}, 700},
		"the pages are free":    {800, heapState{live: live, room: 800, gaps: 50}, 0},

		"stranded pages":             {0, nearBound, 500},
		"at most those that exist":   {0, with(func(h *heapState) { h.free = 50 }), 150},
		"small values can use them":  {0, with(func(h *heapState) { h.needsRuns = false }), 100},
		"the heap may still grow":    {0, with(func(h *heapState) { h.mapped = 2000 }), 0},
		"a cgroup does not count it": {0, with(func(h *heapState) { h.mappable = 0 }), 0},
		"the gaps serve":             {800, with(func(h *heapState) { h.grown, h.gaps = false, 400 }), 788},
		"they serve small values":    {800, with(func(h *heapState) { h.grown, h.gaps, h.needsRuns = false, 400, false }), 700},
		"the gaps pile up":           {0, with(func(h *heapState) { h.grown, h.gaps = false, 700 }), 1500},
		"too late to try them":       {0, with(func(h *heapState) { h.grown, h.mapped = false, 950<<20 }), 500},
		"the last reserve":           {0, with(func(h *heapState) { h.gaps, h.mapped = 0, 995<<20 }), 900},
		"runs come back slowly":      {800, with(func(h *heapState) { h.gaps = 0 }), 700},
	} {
		if got := nextUnusable(c.overhead, limit, c.heap); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
