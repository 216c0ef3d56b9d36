// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"runtime"
	"strings"
	"testing"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

// A churn applies random writes, and single steps of background work, to a table with one shard. It
// keeps the expected contents in maps.
type churn struct {
	*fixture
	t      *testing.T
	random *rand.Rand
	keys   int // writes choose among this many keys

	values     map[string]string
	purgeTimes map[string]uint64 // of the keys that have a tombstone
	absent     map[string]bool   // the keys that have lost their value since this map was cleared
}

func newChurn(t *testing.T, seed uint64) *churn {
	c := &churn{t: t, random: rand.New(rand.NewPCG(seed, 0)), keys: 3000,
		values: map[string]string{}, purgeTimes: map[string]uint64{}, absent: map[string]bool{}}
	c.fixture = open(t, Config{Policy: ByStamp, MaxObjects: -1, Shards: 1, Seed: seed, Budget: NewBudget(func() int64 { return base })})
	c.shards[0].firstRooted = uint32(seed+1) % 3 * chunkSize // so that entries also move out of hidden chunks
	return c
}

func (c *churn) randomValue() string {
	length := c.random.IntN(60)
	if c.random.IntN(100) == 0 {
		length += MaxPrivate
	}
	return fmt.Sprint(c.random.Uint32(), strings.Repeat("v", length))
}

// change writes or removes one key. putShare is the percentage of writes that store a value.
func (c *churn) change(putShare int) {
	key := fmt.Sprint("k", c.random.IntN(c.keys))
	delete(c.purgeTimes, key)
	switch {
	case c.random.IntN(100) < putShare:
		c.store(key, c.randomValue())
		return
	case c.random.IntN(8) == 0:
		stamp := c.clock.Next(c.now)
		c.purgeTimes[key] = stamp.Time + 1000
		tombstone := cache.Element{Key: key, Attr: c.attrs.Default, Stamp: stamp, State: cache.Tombstone}
		c.storeLocked(Record{Element: tombstone, Shared: true, PurgeAfter: c.purgeTimes[key]}, c.Hash(key), c.now)
	default:
		c.dropLocked(key)
	}
	delete(c.values, key)
	c.absent[key] = true
}

// store sets a key through Store, or through one of the methods of Cursor.
func (c *churn) store(key, value string) {
	old, exists := c.values[key]
	how := c.random.IntN(4)
	if !exists || how == 0 {
		c.put(key, value)
		c.values[key] = value
		return
	}
	var at Cursor
	c.Lock(c.Hash(key))
	defer c.Unlock(c.Hash(key))
	at.Seek(c.Table, key, c.Hash(key))
	switch how {
	case 1:
		at.SetBytes(value, "", nil)
		c.values[key] = value
	case 2:
		at.PatchBytes(len(old)+len(value), func(b []byte) bool { return copy(b[len(old):], value) > 0 })
		c.values[key] = old + value
	case 3:
		at.SetAttr(c.attrs.Of([]*cache.Attributes{nil, forAnHour}[c.random.IntN(2)]))
	}
}

// step makes a change, and sometimes takes a step of compaction or begins a resize.
func (c *churn) step(putShare int) {
	c.change(putShare)
	s := &c.shards[0]
	s.mu.Lock()
	defer s.mu.Unlock()
	switch cells := len(s.index.cells); {
	case c.random.IntN(400) == 0 || (s.resizing() && c.random.IntN(10) == 0):
		s.compact(1)
	case c.random.IntN(200) == 0 && !s.resizing() && cells > 0:
		s.beginResize(cells)
	}
}

func (c *churn) verify() {
	c.t.Helper()
	if err := c.audit(); err != nil {
		c.t.Fatal(err)
	}
	if live, dead, _ := c.Counts(); live != len(c.values) || dead != len(c.purgeTimes) {
		c.t.Fatalf("%d values and %d tombstones, want %d and %d", live, dead, len(c.values), len(c.purgeTimes))
	}
	for key, want := range c.values {
		var got string
		c.withLive(key, func(e *Entry) { got = strings.Clone(e.Bytes()) })
		if got != want {
			c.t.Fatalf("%s = %.30q, want %.30q", key, got, want)
		}
	}
}

// reap purges the older half of the tombstones, and checks that exactly those are purged.
func (c *churn) reap() {
	var upTo uint64
	for _, at := range c.purgeTimes {
		upTo += at / uint64(len(c.purgeTimes))
	}
	c.Reap(upTo, func(*Record) {})
	maps.DeleteFunc(c.purgeTimes, func(_ string, at uint64) bool { return at <= upTo })
}

// putShareIn returns the percentage of puts for a round, so that the table fills and empties in turn.
func putShareIn(round int) int { return []int{95, 3}[round/16%2] }

// Values, tombstones, purge times and the eviction heaps stay correct while writes are interleaved
// with the steps of compactions and resizes, and with defragmentations.
func TestWritesBetweenSteps(t *testing.T) {
	for seed := range lab.Count[uint64](2, 40) {
		c, auditsInResize := newChurn(t, seed), 0
		s := &c.shards[0]
		if seed%2 == 1 {
			s.rankAll(ByStamp)
		}
		for round := range 64 {
			for range 600 {
				c.step(putShareIn(round))
			}
			for try := 0; try < 200 && !s.resizing(); try++ {
				c.step(putShareIn(round))
			}
			if s.resizing() {
				auditsInResize++
			}
			c.change(50)
			if round%16 == 3 && putShareIn(round) < 50 {
				runtime.GC()
				c.budget.Defragment(true)
			}
			if round%5 == 0 {
				c.reap()
			}
			c.verify()
		}
		if auditsInResize < 5 {
			t.Errorf("seed %d: %d checks were made during a resize, want at least 5", seed, auditsInResize)
		}
	}
}

// A scan, a pass and a snapshot each keep their guarantee while keys are written, entries move and
// the index is resized between their steps.
func TestIterationBetweenSteps(t *testing.T) {
	for name, iterate := range map[string]func(c *churn, pause func(), visit func(key string)){
		"scan": func(c *churn, pause func(), visit func(key string)) {
			for from, more := uint64(0), true; more; more = from != 0 {
				var keys []string
				keys, from = c.Scan(c.now, from, 200)
				for _, key := range keys {
					visit(key)
				}
				pause()
			}
		},
		"pass": func(c *churn, pause func(), visit func(key string)) {
			c.shards[0].eachVersion(pause, func(e *Entry, _ uint32) bool {
				visit(e.CopyOfKey())
				return true
			})
		},
		"snapshot": func(c *churn, pause func(), visit func(key string)) {
			sink := &mapSink{map[string]string{}, func() {
				if c.random.IntN(50) == 0 {
					pause()
				}
			}}
			snapshot, taken := c.NewSnapshot(sink, false), maps.Clone(c.values)
			snapshot.Take(func() {})
			if err := snapshot.Copy(); err != nil || len(sink.values) != len(taken) {
				c.t.Fatalf("the snapshot has %d keys and error %v, want %d keys", len(sink.values), err, len(taken))
			}
			for key, value := range sink.values {
				if value != "="+taken[key] {
					c.t.Fatalf("%s in the snapshot = %.30q, want %.30q", key, value[1:], taken[key])
				}
				visit(key)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			for seed := range lab.Count[uint64](3, 60) {
				c := newChurn(t, seed)
				for range 2 * c.keys {
					c.step(80)
				}
				before, visits := maps.Clone(c.values), map[string]int{}
				clear(c.absent)
				iterate(c, func() {
					for range 200 {
						c.step(40)
					}
				}, func(key string) { visits[key]++ })
				for i := range c.keys {
					key := fmt.Sprint("k", i)
					if lasting := before[key] != "" && !c.absent[key]; visits[key] > 1 || (lasting && visits[key] == 0) {
						t.Fatalf("seed %d: %s was visited %d times; it existed throughout: %v", seed, key, visits[key], lasting)
					}
				}
				c.verify()
			}
		})
	}
}

// The eviction heaps are complete and ordered even if keys are written while the heaps are built.
func TestWritesWhileHeapsAreBuilt(t *testing.T) {
	for seed := range lab.Count[uint64](3, 60) {
		c := newChurn(t, seed)
		for range 2 * c.keys {
			c.step(80)
		}
		c.shards[0].rankInSteps(ByStamp, func() {
			for range 200 {
				c.step(60)
			}
			c.checkShard(&c.shards[0])
		})
		c.verify()
	}
}

// Cleaning a long purge queue removes only stale references, and keeps the order of the others.
func TestLongPurgeQueueKeepsItsTombstones(t *testing.T) {
	c := newChurn(t, 1)
	c.keys = 1000
	for range 20 * c.keys {
		c.remove(fmt.Sprint("k", c.random.IntN(c.keys)))
	}
	if queued := c.shards[0].purgeQueue.length; queued > 3*c.keys {
		t.Errorf("the purge queue has %d references for %d tombstones, want at most three times as many", queued, c.keys)
	}
	var last uint64
	c.Reap(math.MaxUint64, func(rec *Record) {
		if rec.Stamp.Time < last {
			t.Errorf("%s was purged after a newer tombstone", rec.Key)
		}
		last = rec.Stamp.Time
	})
	c.verify()
}
