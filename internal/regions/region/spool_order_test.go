// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"slices"
	"testing"

	"lateral/internal/base/cache"
)

// SpoolAll writes the live elements to disk in key order. It calls its callback before each
// element, without holding a lock, and stops when the callback returns false.
func TestSpoolAllWritesInKeyOrder(t *testing.T) {
	for _, m := range []Mode{Local, Replicate} {
		for _, policy := range []string{"lru", "tinylfu"} {
			g := open(t, m, Settings{MaxObjects: 10_000, Policy: policy})
			for i := range 500 {
				g.put(fmt.Sprint("key", i*7919%500), "value")
			}
			g.remove("key3")
			g.disk.take()
			asked, bytes := 0, 0
			kept := g.SpoolAll(func(n int) bool {
				asked, bytes = asked+1, bytes+n
				if asked == 100 {
					g.remove("key5") // deadlocks if SpoolAll holds a lock
					g.put("key6", "newer")
				}
				return asked <= 490
			})
			var keys []string
			for _, c := range g.disk.changes {
				if c.Op == cache.Put && c.Element.Key != "key6" {
					keys = append(keys, c.Element.Key)
				}
			}
			if !slices.IsSorted(keys) || len(keys) != 489 || kept != 490 || asked != 490+1 {
				t.Errorf("%s, %s: %d spooled, %d callbacks, %d recorded, sorted %t; want 490, 491, 489 and true", m, policy, kept, asked, len(keys), slices.IsSorted(keys))
			}
			if slices.Contains(keys, "key3") || slices.Contains(keys, "key5") {
				t.Errorf("%s, %s: a removed key was spooled", m, policy)
			}
			if bytes < 491*len("key0value") {
				t.Errorf("%s, %s: the callback saw %d bytes, want at least those of 491 keys and values", m, policy, bytes)
			}
		}
	}
}
