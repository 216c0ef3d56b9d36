// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"maps"
	"math/rand/v2"
	"testing"
)

// A summary that is built behind a Frontier counts each key once, although keys come and go between the
// steps, and the index grows and shrinks.
func TestFrontierCountsEachKeyOnce(t *testing.T) {
	for seed := range uint64(20) {
		random := rand.New(rand.NewPCG(seed, 0))
		g := open(t, Config{Shards: 1, MaxObjects: -1})
		var f Frontier
		stored, counted := map[string]int{}, map[string]int{}
		toggle := func(key string) {
			change := 1
			if stored[key] == 0 {
				g.put(key, "v")
			} else {
				g.dropLocked(key)
				change = -1
			}
			stored[key] += change
			if g.Passed(&f, g.Hash(key)) {
				counted[key] += change
			}
		}
		const keys = 2000
		for i := range random.IntN(keys) {
			toggle(fmt.Sprint(i))
		}
		for step := 0; g.shards[0].advance(&f.reached[0], func(e *Entry) { counted[e.CopyOfKey()]++ }); step++ {
			toggle(fmt.Sprint(random.IntN(keys)))
			// Now and then, fill the table, or remove nearly all keys.
			for i := 0; step%7 == 3 && i < keys; i++ {
				if key := fmt.Sprint(i); i%100 > 0 && stored[key] == step/7%2 {
					toggle(key)
				}
			}
		}
		for _, m := range []map[string]int{stored, counted} {
			maps.DeleteFunc(m, func(_ string, n int) bool { return n == 0 })
		}
		if !maps.Equal(counted, stored) {
			t.Fatalf("seed %d: %d keys were counted, want each of %d once", seed, len(counted), len(stored))
		}
	}
}
