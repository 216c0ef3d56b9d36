// SPDX-License-Identifier: Apache-2.0

package masters

import (
	"math/bits"
	"strconv"
	"testing"
)

// scanTable imitates SCAN on a hash table of 2^size buckets with one key each. The cursor is the bucket index
// shifted left by lowBits, and buckets are visited in Redis's reverse-binary order.
func scanTable(lowBits, size int) func(from uint64, count int) ([]string, uint64, error) {
	reversed := func(n uint64) uint64 { return bits.Reverse64(n) >> (64 - size) }
	return func(from uint64, count int) (keys []string, next uint64, _ error) {
		place := reversed(from >> lowBits)
		for ; len(keys) < count && place < 1<<size; place++ {
			keys = append(keys, strconv.FormatUint(place, 10))
		}
		return keys, reversed(place) << lowBits, nil
	}
}

func TestScanPageFitsAnyCursor(t *testing.T) {
	const size = 14
	for _, excess := range []int{0, 1, 5, 6, 11, size} { // the bits of the server's cursor beyond cursorBits
		scan := scanTable(cursorBits+excess-size, size)
		seen, total := map[string]bool{}, 0
		for cursor, pages := uint64(0), 0; cursor != 0 || pages == 0; pages++ {
			keys, next, _ := scanPage(cursor, 7, scan)
			if next>>cursorBits != 0 || pages > 1<<size {
				t.Fatalf("%d bits too many: page %d has the cursor %#x", excess, pages, next)
			}
			for _, key := range keys {
				seen[key] = true
			}
			cursor, total = next, total+len(keys)
		}
		if len(seen) != 1<<size || (excess <= 5 && total != len(seen)) {
			t.Errorf("%d bits too many: %d keys, of which %d differ; want %d", excess, total, len(seen), 1<<size)
		}
	}
}
