// SPDX-License-Identifier: Apache-2.0

package slab

import (
	"slices"
	"testing"
)

func TestElementsAreApartAndZero(t *testing.T) {
	s := Of[int](4)
	var first *int
	for round := range 2 {
		taken := [][]int{s.Take(1), s.Take(2), s.Take(2), s.Take(1)}
		for _, part := range taken {
			if slices.Max(part) != 0 || cap(part) != len(part) {
				t.Fatalf("round %d: %v with room for %d", round, part, cap(part))
			}
			part[0], part[len(part)-1] = 1, 1
		}
		if round > 0 && first != &taken[0][0] {
			t.Error("the memory is not used again")
		}
		first = &taken[0][0]
		s.Reset()
	}
}
