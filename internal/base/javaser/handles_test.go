// SPDX-License-Identifier: Apache-2.0

package javaser

import (
	"strings"
	"testing"

	"pgregory.net/rapid"
)

// A handle table with limited memory may forget values, but never returns a wrong one. It keeps every
// handle that a later value has referred to, and tracks its memory use exactly.
func TestHandlesForget(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		limit := rapid.SampledFrom([]int{2 << 10, 20 << 10, 200 << 10}).Draw(t, "limit")
		var h handleTable
		var all []Value
		found := map[int]bool{}
		for range rapid.IntRange(1, 300).Draw(t, "values") {
			cost := 0
			for range rapid.IntRange(0, 5).Draw(t, "handles") {
				v, c := anyHandled(t)
				all, cost = append(all, v), cost+c
				h.add(v)
			}
			for range rapid.IntRange(0, 2).Draw(t, "asked for") {
				i := rapid.IntRange(0, len(all)).Draw(t, "which")
				v, known := h.get(i)
				switch {
				case known != (i < len(all)):
					t.Fatalf("handle %d of %d: known = %t, want %t", i, len(all), known, !known)
				case v != nil && v != all[i]:
					t.Fatalf("handle %d refers to the wrong value", i)
				case v == nil && found[i]:
					t.Fatalf("handle %d was referred to and is forgotten", i)
				}
				found[i] = found[i] || v != nil && i < h.start
			}
			if h.finishValue(cost, limit) != (h.pinnedCost <= limit) {
				t.Fatalf("finishValue misreported whether %d pinned bytes fit the limit of %d", h.pinnedCost, limit)
			}
			checkKeptCost(t, &h)
			if len(h.values) > 1 && h.keptCost > limit {
				t.Fatalf("%d bytes are kept, %d allowed", h.keptCost, limit)
			}
		}
	})
}

// anyHandled generates a value of a type that gets a handle, and returns it with its memory cost.
func anyHandled(t *rapid.T) (Value, int) {
	switch rapid.IntRange(0, 3).Draw(t, "kind") {
	case 0:
		return &Class{Name: "a.B"}, costNode
	case 1:
		return &Object{}, 3 * costNode
	}
	n := rapid.SampledFrom([]int{3, maxKey, maxKey + 1, 100, maxText + 1}).Draw(t, "length")
	return &String{strings.Repeat("x", n)}, costNode + n
}

// checkKeptCost recomputes the cost of the values that the table keeps, and compares it with keptCost.
func checkKeptCost(t *rapid.T, h *handleTable) {
	sum := 0
	for _, s := range h.values {
		sum += s.cost
	}
	for i, v := range h.shortStrings {
		cost, ok := standaloneCost(v)
		if !ok || h.pins[i] != nil {
			t.Fatalf("handle %d in shortStrings is pinned, or is not a standalone value", i)
		}
		sum += cost + costPin
	}
	if sum != h.keptCost {
		t.Fatalf("kept values cost %d bytes, but keptCost = %d", sum, h.keptCost)
	}
}
