// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"math"
	"slices"
	"strings"
	"testing"
)

func TestKeysAgreesWithScan(t *testing.T) {
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1}) // ByStamp keeps tombstones, which Keys must skip
	g.putKeys("k", 0, 10_000)
	g.putKeys("other", 0, 100)
	g.removeKeys("k", 1000, 2000)
	match := func(key string) bool { return strings.HasPrefix(key, "k") }
	want, _ := g.Scan(g.now, 0, math.MaxInt)
	want = slices.DeleteFunc(want, func(key string) bool { return !match(key) })
	got := g.Keys(g.now, match)
	slices.Sort(got)
	slices.Sort(want)
	if len(got) != 9000 || !slices.Equal(got, want) {
		t.Errorf("%d keys, and %d in a scan; want 9000", len(got), len(want))
	}
}

func TestKeysAllocatesOnlyForMatches(t *testing.T) {
	g := open(t, Config{Policy: ByFrequency, MaxObjects: -1})
	g.putKeys("k", 0, 10_000)
	if n := testing.AllocsPerRun(3, func() { g.Keys(g.now, func(string) bool { return false }) }); n > 0 {
		t.Errorf("Keys without matches made %v allocations, want 0", n)
	}
}

// Keys lists a key only once, even if the key is deleted and reinserted further on in the table during the
// iteration. The match function simulates that concurrent write.
func TestKeysListsAMovedKeyOnce(t *testing.T) {
	const size = 2 * walkSlots
	g := open(t, Config{Policy: ByFrequency, MaxObjects: -1, Shards: 1})
	g.putKeys("k", 0, size)
	moved := false
	keys := g.Keys(g.now, func(key string) bool {
		if !moved {
			moved = true
			g.remove(key)
			g.put("takes the slot", "")
			g.put(key, "")
		}
		return key[0] == 'k'
	})
	if len(keys) != size {
		t.Errorf("%d keys, want %d", len(keys), size)
	}
}

func BenchmarkPasses(b *testing.B) {
	const size = 1_000_000
	g := open(b, Config{Policy: ByFrequency, MaxObjects: -1})
	for i := range size {
		g.put(fmt.Sprint("session:", i), strings.Repeat("v", 100))
	}
	b.Run("Keys", func(b *testing.B) {
		for b.Loop() {
			g.Keys(g.now, func(key string) bool { return key[0] == 'v' })
		}
	})
	b.Run("Scan", func(b *testing.B) {
		for b.Loop() {
			for from, more := uint64(0), true; more; more = from != 0 {
				_, from = g.Scan(g.now, from, 1000)
			}
		}
	})
}
