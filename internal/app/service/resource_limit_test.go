// SPDX-License-Identifier: Apache-2.0

package service

import "testing"

func TestNextUnusable(t *testing.T) {
	const limit = 3200
	nearBound := mappedHeap{gaps: 200, free: 900, mapped: 800 << 20, mappable: 1000 << 20, grown: true, needsRuns: true}
	with := func(change func(h *mappedHeap)) mappedHeap {
		h := nearBound
		change(&h)
		return h
	}
	for name, c := range map[string]struct {
		overhead int64
		heap     mappedHeap
		want     int64
	}{
		"gaps that are garbage": {0, mappedHeap{gaps: 700}, 0},
		"room again":            {800, mappedHeap{gaps: 900}, 700},
		"the pages are free":    {800, mappedHeap{gaps: 50}, 0},

		"stranded pages":             {0, nearBound, 500},
		"at most those that exist":   {0, with(func(h *mappedHeap) { h.free = 50 }), 150},
		"small values can use them":  {0, with(func(h *mappedHeap) { h.needsRuns = false }), 100},
		"the heap may still grow":    {0, with(func(h *mappedHeap) { h.mapped = 2000 }), 0},
		"the gaps serve":             {800, with(func(h *mappedHeap) { h.grown, h.gaps = false, 400 }), 788},
		"they serve small values":    {800, with(func(h *mappedHeap) { h.grown, h.gaps, h.needsRuns = false, 400, false }), 700},
		"the gaps pile up":           {0, with(func(h *mappedHeap) { h.grown, h.gaps = false, 700 }), 1500},
		"too late to try them":       {0, with(func(h *mappedHeap) { h.grown, h.mapped = false, 950<<20 }), 500},
		"it grows beside free pages": {0, with(func(h *mappedHeap) { h.gaps, h.mapped = 0, 900<<20 }), 900},
		"the last reserve":           {0, with(func(h *mappedHeap) { h.gaps, h.mapped = 0, 995<<20 }), 900},
		"runs come back slowly":      {800, with(func(h *mappedHeap) { h.gaps = 0 }), 700},
	} {
		if got := nextUnusable(c.overhead, limit, c.heap); got != c.want {
			t.Errorf("%s: %d, want %d", name, got, c.want)
		}
	}
}
