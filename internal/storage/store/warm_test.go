// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"testing"
)

// Warm almost always prefetches the entry that a lookup will find, also after removals and index
// growth. It never prefetches a removed key.
func TestWarmLooksWhereFindDoes(t *testing.T) {
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1})
	tab := g.Table
	var keys []string
	other := 0
	for i := range 5000 {
		keys = append(keys, fmt.Sprint("key", i))
		g.put(keys[i], "v")
		if i%7 == 0 {
			g.Drop(keys[i/2], g.Hash(keys[i/2]))
		}
	}
	for _, key := range keys {
		hash := g.Hash(key)
		e, _ := tab.shard(hash).find(key, uint32(hash))
		if likely := tab.shard(hash).layout.Load().firstCandidate(uint32(hash)); e != nil && likely != e {
			other++ // the upper bits of two hashes are the same
		} else if e == nil && likely != nil && likely.Key() == key {
			t.Errorf("Warm would prefetch the removed key %s", key)
		}
	}
	if other > len(keys)/50 {
		t.Errorf("Warm would prefetch the wrong entry for %d of %d keys, want at most 2%%", other, len(keys))
	}
	g.Warm(keys) // more keys than one call prefetches
	g.Warm(nil)
	open(t, Config{Policy: ByStamp, MaxObjects: -1}).Warm(keys) // an empty table
	if n := testing.AllocsPerRun(100, func() { g.Warm(keys[:16]) }); n != 0 {
		t.Errorf("Warm made %.1f allocations, want 0", n)
	}
}
