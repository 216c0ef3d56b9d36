// SPDX-License-Identifier: Apache-2.0

package converge

import (
	"testing"

	"lateral/internal/base/cache"
)

// oneElement is a replica of a single key.
type oneElement cache.Element

func (r oneElement) Each(yield func(cache.Element) bool) { yield(cache.Element(r)) }
func (r oneElement) Shared(string) (cache.Element, bool) { return cache.Element(r), true }

func TestCollectionsGoBothWays(t *testing.T) {
	r := oneElement{Key: "k", Stamp: cache.StampAt(2, 1), Value: cache.Value{Form: cache.FormCollection}}
	for _, ms := range []int64{1, 3} {
		mine := map[string]cache.Stamp{"k": r.Stamp}
		if want := Settle(r, mine, Entry{"k", cache.StampAt(ms, 2)}); !want || len(mine) != 1 {
			t.Errorf("against a version of %d ms: requested %v, sent %v; want the key both requested and sent", ms, want, mine)
		}
	}
}
