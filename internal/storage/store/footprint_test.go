// SPDX-License-Identifier: Apache-2.0

package store

import "testing"

func TestFootprintsAddUpAndHoldNoLock(t *testing.T) {
	const keys = 3*walkSlots + 1
	g := open(t, Config{Policy: ByStamp, Shards: 1, MaxObjects: 10 * keys, MaxTombstones: 10})
	g.putMany("k", keys, 10, forAnHour)
	g.remove("k0")
	var count, bytes int64
	for f := range g.Footprints {
		free := g.shards[0].mu.TryLock()
		if !free {
			t.Fatal("Footprints holds the shard lock while it yields")
		}
		g.shards[0].mu.Unlock()
		count++
		bytes += f.Bytes
	}
	if _, _, want := g.Counts(); count != keys-1 || bytes != want {
		t.Errorf("%d keys of %d bytes, want %d of %d", count, bytes, keys-1, want)
	}
}
