// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"lateral/cache"
	"lateral/internal/store/collection"
)

// auditTally weighs a shard anew. Every test that audits a table so checks the accounting too.
func (s *shard) auditTally() error {
	want := tally{spare: s.tally.spare, unreported: s.tally.unreported}
	for slot := range s.used {
		switch e := s.at(slot); {
		case e.free():
		case !isLive(e.state):
			want.dead += e.weight()
		case isVolatile(e.attr):
			want.volatile++
			want.volatileBytes += e.weight()
			want.live += e.weight()
		default:
			want.live += e.weight()
		}
	}
	if s.tally != want {
		return fmt.Errorf("the tally is %+v, the entries give %+v", s.tally, want)
	}
	return nil
}

var forAnHour = &cache.Attributes{Lateral: true, Spool: true, MaxLife: time.Hour}

// bare makes a rig without tiers, so that what it evicts is lost.
func bare(t *testing.T, m Mode, s Settings) *rig {
	g := &rig{t: t, now: base}
	s.Name, s.Attr = "test", cache.DefaultAttributes
	if m == Replicate {
		s.Auxiliaries = []Binding{{Name: "LTCP", Kind: cache.Lateral, Aux: &g.peers, Gates: sendsValues}}
	}
	var err error
	g.Region, err = New(s, &cache.Clock{Node: 1}, &g.digest)
	if err != nil {
		t.Fatal(err)
	}
	return g
}

func (g *rig) putMany(prefix string, n, size int, attr *cache.Attributes) {
	for i := range n {
		g.do(cache.Command{Op: cache.Put, Key: fmt.Sprint(prefix, i), Value: text(strings.Repeat("v", size)), Attr: attr})
	}
}

func (g *rig) holds(prefix string) int {
	return g.do(cache.Command{Op: cache.Keys, Pattern: prefix + ".*"}).Count
}

func TestBoundsSpareKeysWithoutLifetime(t *testing.T) {
	for name, c := range map[string]struct {
		mode Mode
		Settings
	}{
		"replicated":  {Replicate, Settings{MaxObjects: 100}},
		"many shards": {Replicate, Settings{MaxObjects: 5000}},
		"bytes":       {Replicate, Settings{MaxObjects: -1, MaxBytes: 2000}},
		"tinylfu":     {Local, Settings{MaxObjects: 100}},
		"big tinylfu": {Local, Settings{MaxObjects: 5000}},
		"lru":         {Local, Settings{MaxObjects: 100, Policy: "lru"}},
		"fifo":        {Local, Settings{MaxObjects: 100, Policy: "fifo"}},
	} {
		t.Run(name, func(t *testing.T) {
			g := bare(t, c.mode, c.Settings)
			many := 2 * max(c.MaxObjects, 200)
			spared := func() {
				t.Helper()
				g.putMany("job", 50, 10, nil)
				g.putMany("page", many, 10, forAnHour)
				if jobs, pages := g.holds("job"), g.holds("page"); jobs != 50 || pages < 40 || g.Overflowed() {
					t.Fatalf("%d jobs, %d pages, overflowed: %v", jobs, pages, g.Overflowed())
				}
				g.mustAudit()
			}
			spared()

			g.putMany("forever", many, 10, nil)
			g.pass(time.Second)
			g.putMany("lock", 1, 10, forAnHour)
			if !g.Overflowed() || g.holds("lock") != 1 {
				t.Fatalf("overflowed: %v, %d locks", g.Overflowed(), g.holds("lock"))
			}
			g.mustAudit()

			g.do(cache.Command{Op: cache.RemoveAll})
			g.ReviewOverflow(false)
			spared()
		})
	}
}

func TestNoRoomAmongKeysWithoutLifetime(t *testing.T) {
	g := bare(t, Replicate, Settings{MaxObjects: 10})
	g.putMany("job", 10, 1, nil)
	if g.PutBytes(g.now, "page", "v", forAnHour, false) {
		t.Error("a put in place has not left the decision to its caller")
	}
	if !g.NoRoomFor("page", 5, forAnHour) || g.NoRoomFor("job1", 5, forAnHour) || g.NoRoomFor("job10", 5, nil) {
		t.Error("only a new key with a lifetime has no room")
	}
}

func TestBudgetTakesExpiredElementsFirst(t *testing.T) {
	var g *rig
	b := NewBudget(func() int64 { return g.now })
	g = bare(t, Local, Settings{MaxObjects: -1, Budget: b})
	g.putMany("old", 500, 1000, forAnHour)
	g.pass(time.Second)
	g.putMany("brief", 500, 1000, &cache.Attributes{MaxLife: time.Second})
	g.pass(time.Minute)
	data, _ := g.Memory()
	b.SetLimit(data * 9 / 10)
	if evicted, _ := b.Evictions(); g.holds("old") != 500 || evicted != 0 || g.Len() > 900 {
		t.Errorf("%d evicted, %d of 500 left, %d in all", evicted, g.holds("old"), g.Len())
	}
}

func TestManySmallElementsDoNotFillTheSample(t *testing.T) {
	now := int64(base)
	b := NewBudget(func() int64 { return now })
	pages := bare(t, Replicate, Settings{MaxObjects: -1, Budget: b})
	small := bare(t, Replicate, Settings{MaxObjects: -1, Budget: b})
	pages.putMany("page", 200, 20_000, forAnHour)
	small.pass(time.Minute)
	now = small.now
	small.putMany("k", 10_000, 10, forAnHour)
	b.SetLimit(4 << 20)
	if small.Len() != 10_000 || pages.Len() > 170 {
		t.Errorf("%d small elements and %d older large ones are left", small.Len(), pages.Len())
	}
}

func TestBudgetSpoolsWhatADiskTakes(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	b.SetLimit(100 << 10)
	g := open(t, Replicate, Settings{MaxObjects: -1, Budget: b, Stable: func() uint64 { return 1 << 62 }})
	g.putMany("k", 300, 1000, nil)
	spooled := strings.Count(g.disk.take(), "put ")
	if !b.Admit() || g.Len() > 100 || spooled < 200 {
		t.Errorf("%d in memory, %d spooled", g.Len(), spooled)
	}
	if sent := g.peers.take(); strings.Contains(sent, "remove") {
		t.Error("a peer that knows no notices would remove the element from its disk")
	}
}

func TestWeightFollowsHeap(t *testing.T) {
	members := func(kind collection.Kind, keys, each int) func(*rig) {
		return func(g *rig) {
			for k := range keys {
				edit := collection.Empty(kind).Edit()
				for i := range each {
					value := ""
					if kind == collection.SortedSet {
						value = collection.Score(float64(i))
					}
					edit.Set(fmt.Sprint("member:", i), value)
				}
				g.do(cache.Command{Op: cache.Put, Key: fmt.Sprint(k), Value: edit.Value()})
			}
		}
	}
	for name, fill := range map[string]func(*rig){
		"tiny values":  func(g *rig) { g.putMany("key:", 40_000, 8, forAnHour) },
		"small values": func(g *rig) { g.putMany("key:", 10_000, 300, nil) },
		"odd values":   func(g *rig) { g.putMany("key:", 200, 33_000, nil) },
		"small sets":   members(collection.Set, 5000, 3),
		"a large set":  members(collection.Set, 1, 30_000),
		"a sorted set": members(collection.SortedSet, 1, 30_000),
		"own lifetimes": func(g *rig) {
			for i := range 20_000 {
				g.putMany(fmt.Sprint(i), 1, 8, &cache.Attributes{MaxLife: time.Hour + time.Duration(i)*time.Second})
			}
		},
	} {
		g := bare(t, Local, Settings{MaxObjects: -1, Budget: NewBudget(nil)})
		before := liveHeap()
		fill(g)
		heap := liveHeap() - before
		g.reweigh()
		weight, _ := g.Memory()
		if ratio := float64(weight) / float64(heap); ratio < 0.9 || ratio > 1.25 {
			t.Errorf("%s: the weight is %d, the heap %d", name, weight, heap)
		}
	}
}

func liveHeap() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}
