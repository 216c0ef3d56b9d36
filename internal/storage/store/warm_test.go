// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"testing"
)

// What Warm fetches is what a lookup then looks at, before and after entries
// were removed and the index has grown, and there is nothing for a key that is
// not there.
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
			t.Errorf("%s is not there, and would be fetched", key)
		}
	}
	if other > len(keys)/50 {
		t.Errorf("another entry than that of the key would be fetched for %d of %d", other, len(keys))
	}
	g.Warm(keys) // more than it looks at
	g.Warm(nil)
	open(t, Config{Policy: ByStamp, MaxObjects: -1}).Warm(keys) // an empty one
	if n := testing.AllocsPerRun(100, func() { g.Warm(keys[:16]) }); n != 0 {
		t.Errorf("%.1f allocations", n)
	}
}
