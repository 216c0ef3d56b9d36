// SPDX-License-Identifier: Apache-2.0

package region

import (
	"fmt"
	"runtime"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/base/invariant"
	"lateral/internal/regions/merge"
	"lateral/internal/storage/collection"
	"lateral/internal/storage/store"
	"lateral/internal/testutil/lab"
)

var forAnHour = &cache.Attributes{Lateral: true, Spool: true, MaxLife: time.Hour}

// bare returns a test region without a disk or a remote store, so evicted elements are lost.
func bare(t *testing.T, m Mode, s Settings) *rig {
	g := &rig{t: t, now: base}
	s.Name, s.Attr = "test", cache.DefaultAttributes
	if m == Replicate {
		s.Auxiliaries = []Binding{{Name: "LTCP", Kind: cache.Lateral, Aux: &g.peers, Filters: sendsValues}}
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

func TestBoundsSpareKeysWithoutTTL(t *testing.T) {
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
				if jobs, pages := g.holds("job"), g.holds("page"); jobs != 50 || pages < 40 || g.mem.Overflowed() {
					t.Fatalf("%d jobs, %d pages, overflowed: %v; want 50, at least 40, and false", jobs, pages, g.mem.Overflowed())
				}
				g.mustAudit()
			}
			spared()

			g.putMany("forever", many, 10, nil)
			g.pass(time.Second)
			g.putMany("lock", 1, 10, forAnHour)
			if !g.mem.Overflowed() || g.holds("lock") != 1 {
				t.Fatalf("overflowed: %v, %d locks; want true and 1", g.mem.Overflowed(), g.holds("lock"))
			}
			g.mustAudit()

			g.do(cache.Command{Op: cache.RemoveAll})
			g.mem.ReconcileOverflow(false)
			spared()
		})
	}
}

func TestOutOfMemoryAmongKeysWithoutTTL(t *testing.T) {
	g := bare(t, Replicate, Settings{MaxObjects: 10})
	g.putMany("job", 10, 1, nil)
	if g.PutBytes(g.now, "page", "v", forAnHour, false) {
		t.Error("PutBytes stored a key with a TTL in a full region, want it declined")
	}
	if !g.mem.NoRoomFor("page", 5, forAnHour) || g.mem.NoRoomFor("job1", 5, forAnHour) || g.mem.NoRoomFor("job10", 5, nil) {
		t.Error("NoRoomFor must be true only for a new key with a TTL")
	}
}

func TestBudgetSpoolsWhatADiskTakes(t *testing.T) {
	b := store.NewBudget(func() int64 { return base })
	b.SetLimit(100 << 10)
	g := open(t, Replicate, Settings{MaxObjects: -1, Budget: b, Peers: merge.Peers{Stable: func() uint64 { return 1 << 62 }}})
	g.putMany("k", 300, 1000, nil)
	spooled := strings.Count(g.disk.take(), "put ")
	if !b.Admit() || g.Len() > 100 || spooled < 200 {
		t.Errorf("%d in memory, %d spooled; want writes admitted, at most 100 in memory and at least 200 spooled", g.Len(), spooled)
	}
}

func TestWeightFollowsHeap(t *testing.T) {
	lab.Slow(t)
	if invariant.Enabled {
		t.Skip("checking builds give small tables roots too, which the product neither allocates nor counts")
	}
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
		"small sets":   members(collection.Set, 30_000, 3),
		"a large set":  members(collection.Set, 1, 30_000),
		"a sorted set": members(collection.SortedSet, 1, 30_000),
		"own lifetimes": func(g *rig) {
			for i := range 40_000 {
				g.putMany(fmt.Sprint(i), 1, 8, &cache.Attributes{MaxLife: time.Hour + time.Duration(i)*time.Second})
			}
		},
	} {
		g := bare(t, Local, Settings{MaxObjects: -1, Budget: store.NewBudget(nil)})
		defer runtime.KeepAlive(g) // if it were freed during a later case, the heap of that case would seem smaller
		before := heap()
		fill(g)
		grown := heap() - before
		g.mem.Budget().SetLimit(1 << 40) // also accounts for memory that belongs to no entry
		weight, _ := g.mem.Memory()
		if ratio := float64(weight) / float64(grown); ratio < 0.9 || ratio > 1.25 {
			t.Errorf("%s: the weight is %d, the heap %d; want a ratio of 0.9 to 1.25", name, weight, grown)
		}
	}
}
