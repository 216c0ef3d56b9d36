// SPDX-License-Identifier: Apache-2.0

package store

import (
	"strconv"
	"testing"
)

// The history has a bounded size. It never misses a removal, and is exact unless thousands of
// removals are later than the mark.
func TestRemovalHistory(t *testing.T) {
	const removals, recent = 100_000, 1000
	var h removalHistory
	h.enabled.Store(true)
	for i := 1; i <= removals; i++ {
		h.add(strconv.Itoa(i), uint64(i))
	}
	// Keys that were written long ago and expire now must not displace the recent removals.
	for i := range removals {
		h.add("old"+strconv.Itoa(i), 1)
	}
	if len(h.buckets) != maxRemovalBuckets {
		t.Errorf("the history has %d buckets, want %d", len(h.buckets), maxRemovalBuckets)
	}
	for i := 1; i <= removals; i++ {
		key := strconv.Itoa(i)
		if !h.mayHave(key, uint64(i-1)) {
			t.Fatalf("mayHave(%s) with a mark just before its removal = false, want true", key)
		}
		if got, want := h.mayHave(key, removals-recent), i > removals-recent; got != want {
			t.Fatalf("mayHave(%s) with a recent mark = %t, want %t", key, got, want)
		}
	}
}

// A bucket can be full while the history is still growing. No key has been displaced from it then.
func TestFullBucketOfASmallHistoryIsExact(t *testing.T) {
	var h removalHistory
	h.enabled.Store(true)
	for i := range 200 {
		h.add(strconv.Itoa(i), 2)
		if h.mayHave("untouched", 1) {
			t.Fatalf("after %d removals of other keys, mayHave = true, want false", i+1)
		}
	}
}
