// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux

package main

import (
	"strconv"
	"testing"
)

func TestHitRatio(t *testing.T) {
	// After 250 keys of warm-up, every third request is for one of them; the rest are new.
	var keys []string
	for i := range 1000 {
		if i >= 250 && i%3 == 0 {
			i %= 250
		}
		keys = append(keys, strconv.Itoa(i))
	}
	for _, kind := range append([]string{"tinylfu", "lru"}, rivals...) {
		if r, err := measureTrace(kind, 10_000, keys, 2); err != nil || r["hits"] != 1.0/3 {
			t.Errorf("%s: hit ratio %v, want 1/3; error %v", kind, r["hits"], err)
		}
	}
}
