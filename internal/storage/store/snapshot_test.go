// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

// A mapSink collects a snapshot in a map. It concatenates the values of a repeated key, so that
// duplicates fail the comparison.
type mapSink struct {
	values  map[string]string
	onFlush func()
}

func (s *mapSink) Add(e *cache.Element) { s.values[strings.Clone(e.Key)] += "=" + e.Value.Bytes }

func (s *mapSink) Flush() error {
	s.onFlush()
	return nil
}

func TestSnapshotIsPointInTime(t *testing.T) {
	for seed := range uint64(12) {
		r := rand.New(rand.NewPCG(seed, 0))
		g := open(t, Config{Policy: Policy(seed % 3), MaxObjects: -1, Shards: 2})
		want := map[string]string{}
		change := func() {
			key, value := fmt.Sprint(r.IntN(1500)), fmt.Sprint(r.Int())
			switch op := r.IntN(1500); {
			case op == 0:
				g.Reset(math.MaxUint64, func() { clear(want) })
			case op < 10:
				g.shards[0].compactLocked()
			case op < 300:
				g.remove(key)
				delete(want, key)
			case op < 900 && want[key] != "":
				var c Cursor
				c.Seek(g.Table, key, g.Hash(key))
				c.SetBytes(value, "", nil)
				want[key] = "=" + value
			default:
				g.put(key, value)
				want[key] = "=" + value
			}
		}
		for range 2000 {
			change()
		}
		sink := &mapSink{map[string]string{}, func() {
			for range 8 {
				change()
			}
		}}
		snapshot, taken := g.NewSnapshot(sink, false), maps.Clone(want)
		snapshot.Take(func() {})
		if err := snapshot.Copy(); err != nil || !maps.Equal(sink.values, taken) {
			t.Fatalf("seed %d: the table had %d keys at Take, but the snapshot with %d keys differs; error %v", seed, len(taken), len(sink.values), err)
		}
	}
}

func TestWritersDoNotOutrunASnapshot(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	b.SetLimit(1 << 20)
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: b})
	g.putMany("k", 950, 1000, nil)
	sink := &mapSink{map[string]string{}, func() {}}
	snapshot := g.NewSnapshot(sink, false)
	defer snapshot.Close()
	snapshot.Take(func() {})
	g.putMany("k", 950, 999, nil)
	if len(sink.values) < 930 || sink.values["k0"] != "="+strings.Repeat("v", 1000) {
		t.Errorf("the sink has %d of 950 overwritten values, want at least 930, with their old contents", len(sink.values))
	}
}

func TestReset(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	b.SetLimit(1 << 20)
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: b, Marker: "k1"})
	g.putMany("k", 1000, 10, forAnHour)
	overtaken := g.clock.Next(g.now)
	g.remove("k0")
	if _, dropped := g.Reset(overtaken.Time, func() {}); dropped != nil || g.Len() != 999 {
		t.Fatal("a newer entry was dropped")
	}
	n, dropped := g.Reset(g.clock.Next(g.now).Time, func() {})
	records := 0
	for rec := range dropped {
		if rec.State == cache.Live {
			records++
		}
	}
	if records != n {
		t.Errorf("Reset yielded %d live records, want %d", records, n)
	}
	if n != 999 || g.Size() != 0 || b.used.Load() != 0 || g.Marked() {
		t.Errorf("Reset dropped %d elements and left %d entries and %d bytes, want 999, 0, 0 and no marker", n, g.Size(), b.used.Load())
	}
	g.putMany("k", 100, 10, nil)
}

func TestManyExpired(t *testing.T) {
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1})
	g.putMany("few", 20, 1, &cache.Attributes{MaxLife: time.Second})
	g.putMany("many", 2000, 1, &cache.Attributes{MaxLife: time.Minute})
	g.putMany("rest", 3000, 1, nil)
	if early, late := g.ManyExpired(base+2000), g.ManyExpired(base+61_000); early || !late {
		t.Errorf("ManyExpired = %v after 2 s and %v after 61 s, want false and true", early, late)
	}
}
