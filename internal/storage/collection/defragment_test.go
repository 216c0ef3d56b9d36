// SPDX-License-Identifier: Apache-2.0

package collection

import (
	"slices"
	"testing"
)

func TestMovingLeavesChangesNoVersion(t *testing.T) {
	for _, kind := range []Kind{Hash, Set, SortedSet, List, Stream} {
		edit := func(c *Collection, seed uint64) *Collection {
			e := c.Edit()
			e.SetPlain()
			randomEdit(e, seed, seed%20 != 0)
			return e.Result(c)
		}
		moved, unmoved := Empty(kind), Empty(kind)
		for seed := uint64(1); seed < 80; seed++ {
			shared := edit(moved, seed)
			moved, unmoved = shared.Fork(), edit(unmoved, seed)
			for at := 0; at < shared.Len()+shared.index.len(); {
				old, next := shared.Leaf(at)
				to := slices.Clone(old)
				moved.MoveLeaf(at, to)
				kept, _ := shared.Leaf(at)
				if now, _ := moved.Leaf(at); &now[0] != &to[0] || len(now) != len(old) || &kept[0] != &old[0] {
					t.Fatalf("kind %d, seed %d: the leaf at %d is in the wrong place", kind, seed, at)
				}
				at = next
			}
			if !slices.Equal(visible(moved), visible(unmoved)) || moved.Weight() != shared.Weight() {
				t.Fatalf("kind %d, seed %d: the collection has changed", kind, seed)
			}
		}
	}
}
