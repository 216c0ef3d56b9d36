// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"testing"
	"time"

	"lateral/cache"
)

func (t *table) slots() (n int) {
	for i := range t.shards {
		n += int(t.shards[i].used)
	}
	return n
}

func TestLargeElementsTakeThePlaceOfSlots(t *testing.T) {
	const limit = 4 << 20
	var g *rig
	b := NewBudget(func() int64 { return g.now })
	g = bare(t, Local, Settings{MaxObjects: -1, Budget: b})
	b.SetLimit(limit)
	g.putMany("job", 100, 4, nil)
	g.putMany("small", 50_000, 4, forAnHour)
	for round := range 4 {
		g.pass(time.Second)
		g.putMany(fmt.Sprint("large", round, ":"), 300, 8000, forAnHour)
		b.Review()
	}
	g.mustAudit()
	if jobs, slots := g.holds("job"), g.mem.slots(); jobs != 100 || slots > g.Len()+manyShards*minSparse {
		t.Errorf("%d jobs; %d slots for %d elements", jobs, slots, g.Len())
	}
}

func TestCompactionKeepsElementsAndOrder(t *testing.T) {
	for name, c := range map[string]struct {
		mode   Mode
		policy string
	}{"replicated": {Replicate, ""}, "tinylfu": {Local, ""}, "lru": {Local, "lru"}, "fifo": {Local, "fifo"}} {
		t.Run(name, func(t *testing.T) {
			g := bare(t, c.mode, Settings{MaxObjects: 2000, Policy: c.policy})
			g.putMany("k", 2100, 1, nil) // the evictions build the heaps
			for i := 0; i < 2100; i += 2 {
				key := fmt.Sprint("k", i)
				g.mem.drop(key, hashOf(key, g.seed))
			}
			g.do(cache.Command{Op: cache.Remove, Key: "k2001"})
			s := &g.mem.shards[0]
			describe := func() (all []string) {
				g.mem.each(func(rec record) bool {
					all = append(all, fmt.Sprint(rec.Key, rec.State, g.mem.holdsKey(rec.Key)))
					return true
				})
				for _, slot := range s.live.slots {
					all = append(all, s.at(slot).key())
				}
				for _, x := range s.purgeQueue.list {
					if s.holdsTombstone(x) {
						all = append(all, s.at(x.slot).key())
					}
				}
				return all
			}
			before := fmt.Sprint(describe())
			s.compact()
			if after := fmt.Sprint(describe()); after != before || int(s.used) != s.count() {
				t.Errorf("%d slots for %d entries; the same as before: %v", s.used, s.count(), after == before)
			}
			g.putMany("more", 3000, 1, nil)
			if g.Len() != 2000 {
				t.Errorf("%d elements", g.Len())
			}
		})
	}
}

func (t *table) holdsKey(key string) bool {
	_, found := t.peek(key, hashOf(key, t.seed))
	return found
}

func TestNoCompactionDuringAPass(t *testing.T) {
	g := bare(t, Local, Settings{MaxObjects: 2000})
	g.putMany("k", 1000, 1, nil)
	g.do(cache.Command{Op: cache.Remove, Key: "k0"})
	seen := 0
	g.mem.each(func(record) bool {
		g.mem.shards[0].compact() // as if in a pause
		seen++
		return true
	})
	if seen != 999 {
		t.Errorf("%d of 999 elements were seen", seen)
	}
}
