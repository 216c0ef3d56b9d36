// SPDX-License-Identifier: Apache-2.0

package store

import (
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
)

func TestInvariantsFindFaults(t *testing.T) {
	for want, fault := range map[string]func(*Table, *shard){
		"the counters":       func(t *Table, _ *shard) { t.bytes.Add(1) },
		"the tally":          func(_ *Table, s *shard) { s.tally.live++ },
		"the index":          func(_ *Table, s *shard) { clear(s.index.cells) },
		"the free list":      func(_ *Table, s *shard) { s.free.first = 1 },
		"no lower bound":     func(_ *Table, s *shard) { s.live.ranks[0]++ },
		"over the bounds":    func(t *Table, _ *shard) { t.maxObjects = 0 },
		"without its lock":   func(_ *Table, s *shard) { s.checkLocked() },
		"more than it held":  func(*Table, *shard) { (&shardTally{dead: -1}).check() },
		"neither a lifetime": func(t *Table, s *shard) { t.checkVictim(s.at(0)) },
	} {
		tab := newTable(ByArrival, 1, -1, nil)
		tab.storeLocked(Record{Element: cache.Element{Key: "k", Attr: &cache.DefaultAttributes}}, tab.Hash("k"), base)
		tab.Check()
		got := invariant.Catch(func() {
			fault(tab, &tab.shards[0])
			tab.Check()
		})
		if !strings.Contains(string(got), want) {
			t.Errorf("got %q, want a violation with %q", got, want)
		}
	}
}
