// SPDX-License-Identifier: Apache-2.0

package store

import (
	"math"
	"testing"
)

// A ReadSet notices every way in which one of its keys can change, and ignores other keys.
func TestReadSetNoticesChanges(t *testing.T) {
	cases := []struct {
		name      string
		act       func(g *fixture)
		unchanged bool
	}{
		{"a read", func(g *fixture) { g.Get(g.now, "a") }, true},
		{"a write of another key", func(g *fixture) { g.remove("other") }, true},
		{"an overwrite", func(g *fixture) { g.put("a", "2") }, false},
		{"a new key", func(g *fixture) { g.put("missing", "2") }, false},
		{"a removal", func(g *fixture) { g.remove("a") }, false},
		{"an eviction", func(g *fixture) { g.put("new", "1"); g.Evict() }, false},
		{"a reset", func(g *fixture) { g.Reset(math.MaxUint64, func() {}) }, false},
	}
	for _, tc := range cases {
		budget := NewBudget(func() int64 { return base })
		g := open(t, Config{MaxObjects: 2, Seed: 7, Budget: budget})
		g.put("a", "1")
		g.put("other", "1")
		var reads ReadSet
		reads.Begin()
		reads.Add(g.Table, "a")
		reads.Add(g.Table, "missing")
		reads.Add(open(t, Config{Seed: 7, Budget: NewBudget(func() int64 { return base })}).Table, "in another table")
		tc.act(g)
		if got := reads.Unchanged(); got != tc.unchanged {
			t.Errorf("Unchanged after %s = %v, want %v", tc.name, got, tc.unchanged)
		}
	}
}
