// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"pgregory.net/rapid"

	"lateral/internal/base/cache"
)

// A modelEntry is the model's record of one key.
type modelEntry struct {
	h     Record
	order uint64 // the lowest order is evicted first
}

// A model is a simple map-based reference implementation of Table.
type model struct {
	policy  Policy
	max     int
	entries map[string]*modelEntry
	tick    uint64
	evicted []string
}

func (m *model) place(rec *Record) uint64 {
	if m.policy == ByStamp {
		return rec.OrderStamp().Time
	}
	m.tick++
	if m.policy == ByMRU {
		return 1<<63 | m.tick
	}
	return m.tick
}

func (m *model) touch(x *modelEntry) {
	switch m.tick++; m.policy {
	case ByAccess:
		x.order = m.tick
	case ByMRU:
		x.order = math.MaxInt64 - m.tick
	}
}

func (m *model) evict() {
	m.evictOf(true, m.max)
	m.evictOf(false, modelMaxTombstones)
}

// modelMaxTombstones is the tombstone limit of both the model and the table.
const modelMaxTombstones = 3

func (m *model) evictOf(live bool, most int) {
	for {
		var first *modelEntry
		n := 0
		for _, x := range m.entries {
			if isLive(x.h.State) != live {
				continue
			}
			n++
			if first == nil || x.order < first.order || x.order == first.order && x.h.Stamp.Node < first.h.Stamp.Node {
				first = x
			}
		}
		if most < 0 || n <= most {
			return
		}
		m.evicted = append(m.evicted, first.h.Key)
		delete(m.entries, first.h.Key)
	}
}

// A Table behaves like the model under random operations, with one shard or many. Colliding hashes
// exercise the index's backward-shift deletion.
func TestTableAgainstMap(t *testing.T) {
	keySets := [][]string{collidingKeys(0x1f<<32 | 0x7f), collidingKeys(0x1c<<32 | 0x7c), collidingKeys(0)}
	rapid.Check(t, func(t *rapid.T) {
		var evicted []string
		m := &model{
			policy:  rapid.SampledFrom([]Policy{ByStamp, ByArrival, ByAccess, ByMRU}).Draw(t, "policy"),
			max:     rapid.SampledFrom([]int{-1, 1, 5, 20}).Draw(t, "max"),
			entries: map[string]*modelEntry{},
		}
		shards := rapid.SampledFrom([]int{1, MaxShards}).Draw(t, "shards")
		tab := newTable(m.policy, shards, m.max, func(rec Record) bool { evicted = append(evicted, rec.Key); return false })
		tab.tombstoneLimit = modelMaxTombstones
		hash, key := tab.Hash, rapid.SampledFrom(keySets[rapid.IntRange(0, len(keySets)-1).Draw(t, "keys")])
		attr, now := &cache.DefaultAttributes, base
		t.Repeat(map[string]func(*rapid.T){
			"": func(t *rapid.T) {
				now++
				if err := tab.audit(); err != nil {
					t.Fatal(err)
				}
				if !slices.Equal(evicted, m.evicted) {
					t.Fatalf("evicted %v, want %v", evicted, m.evicted)
				}
			},
			"store": func(t *rapid.T) {
				k := key.Draw(t, "key")
				rec := Record{Element: cache.Element{Key: k, Attr: attr, Accessed: now, Stamp: cache.Stamp{
					Time: rapid.Uint64Range(1, 30).Draw(t, "time"), Node: cache.NodeID(len(m.evicted) + len(m.entries) + int(now-base)*100)}}}
				if rapid.Bool().Draw(t, "live") {
					rec.Value = text(rapid.StringN(0, 5, -1).Draw(t, "value"))
				} else {
					rec.State = cache.Tombstone
				}
				if m.policy == ByStamp && rapid.Bool().Draw(t, "hides") {
					rec.Hidden = &HiddenVersion{Stamp: cache.Stamp{Time: rec.Stamp.Time - 1, Node: rec.Stamp.Node}, Attr: attr, State: cache.Tombstone}
				}
				m.entries[k] = &modelEntry{h: rec, order: m.place(&rec)}
				tab.storeLocked(rec, hash(k), now)
				m.evict()
				tab.Evict()
			},
			"get": func(t *rapid.T) {
				k := key.Draw(t, "key")
				e, ok, _ := tab.get(k, hash(k), now)
				x := m.entries[k]
				if ok != (x != nil && x.h.State == cache.Live) || ok && (e.Value.Bytes != x.h.Value.Bytes || e.Key != k || e.Stamp != x.h.Stamp) {
					t.Fatalf("got %+v %v, the model has %+v", e, ok, x)
				}
				if ok {
					m.touch(x)
				}
			},
			"peek": func(t *rapid.T) {
				k := key.Draw(t, "key")
				rec, ok := tab.Peek(k, hash(k))
				if x := m.entries[k]; ok != (x != nil) || ok && (rec.Key != k || rec.State != x.h.State || rec.OrderStamp() != x.h.OrderStamp()) {
					t.Fatalf("peeked %+v %v, the model has %+v", rec, ok, x)
				}
			},
			"drop": func(t *rapid.T) {
				k := key.Draw(t, "key")
				tab.Drop(k, hash(k))
				delete(m.entries, k)
			},
			"sweep": func(t *rapid.T) {
				digit := "0123456789"[rapid.IntRange(0, 9).Draw(t, "digit")]
				goaway := func(k string) bool { return k[len(k)-1] == digit }
				want := 0
				for k := range m.entries {
					if goaway(k) {
						delete(m.entries, k)
						want++
					}
				}
				n := tab.Sweep(func(rec *Record) Verdict {
					if goaway(rec.Key) {
						return Drop
					}
					return Keep
				})
				if n != want {
					t.Fatalf("Sweep = %d, want %d", n, want)
				}
			},
			"strip": func(t *rapid.T) {
				if m.policy != ByStamp {
					t.Skip() // only shared elements leave tombstones
				}
				k := key.Draw(t, "key")
				if x := m.entries[k]; x != nil {
					x.h.Stamp, x.h.State, x.h.Value, x.h.Hidden = x.h.OrderStamp(), cache.Tombstone, cache.Value{}, nil
				}
				tab.Sweep(func(rec *Record) Verdict {
					if rec.Key == k {
						return Tombstone
					}
					return Keep
				})
				m.evict()
				tab.Evict()
			},
			"clear": func(t *rapid.T) {
				if rapid.IntRange(0, 9).Draw(t, "seldom") > 0 {
					t.Skip()
				}
				n := 0
				tab.Clear(func(*Record) { n++ })
				if n != len(m.entries) {
					t.Fatalf("Clear visited %d records, want %d", n, len(m.entries))
				}
				clear(m.entries)
			},
		})
	})
}

// Lookups stay correct as the index grows, which leaves fewer hash bits in each cell to distinguish
// keys.
func TestIndexGrows(t *testing.T) {
	tab := newTable(ByStamp, 1, -1, nil)
	const n = 50_000
	for i := range n {
		k := fmt.Sprint(i)
		rec := Record{Element: cache.Element{Key: k, Attr: &cache.DefaultAttributes, Stamp: cache.Stamp{Time: uint64(i)}}}
		tab.storeLocked(rec, tab.Hash(k), base)
		if i&(i-1) == 0 {
			if err := tab.audit(); err != nil {
				t.Fatalf("invariant check after key %d: %v", i, err)
			}
		}
	}
	for i := range n {
		k := fmt.Sprint(i)
		if i%3 == 0 {
			tab.Drop(k, tab.Hash(k))
		}
	}
	if err := tab.audit(); err != nil {
		t.Fatal(err)
	}
	for i := range n {
		k := fmt.Sprint(i)
		if _, ok := tab.Peek(k, tab.Hash(k)); ok != (i%3 != 0) {
			t.Fatalf("Peek(%d) found = %v, want %v", i, ok, !ok)
		}
	}
}

// The eviction heap stays ordered when entries are removed from arbitrary positions.
func TestHeapKeepsOrder(t *testing.T) {
	rng := rand.New(rand.NewPCG(1, 1))
	var evicted []uint64
	tab := newTable(ByStamp, 1, -1, func(rec Record) bool { evicted = append(evicted, rec.Stamp.Time); return false })
	const n = 300
	for _, i := range rng.Perm(n) {
		k := fmt.Sprint(i)
		tab.storeLocked(Record{Element: cache.Element{Key: k, Attr: &cache.DefaultAttributes, Stamp: cache.Stamp{Time: uint64(i)}}}, tab.Hash(k), base)
	}
	for _, i := range rng.Perm(n)[:n/2] {
		k := fmt.Sprint(i)
		tab.Drop(k, tab.Hash(k))
		if err := tab.audit(); err != nil {
			t.Fatal(err)
		}
	}
	tab.maxObjects = 0
	tab.Evict()
	if len(evicted) != n/2 || !slices.IsSorted(evicted) {
		t.Errorf("evicted %d stamps, want 150 in ascending order: %v", len(evicted), evicted)
	}
}

// The eviction heap stays valid when another node overwrites an entry. The heap tolerates an outdated
// time, but breaks ties by the entry's current writer.
func TestHeapLearnsOfWriters(t *testing.T) {
	tab := newTable(ByStamp, 1, -1, nil)
	put := func(key string, s cache.Stamp) {
		tab.storeLocked(Record{Element: cache.Element{Key: key, Attr: &cache.DefaultAttributes, Stamp: s}}, tab.Hash(key), base)
		if err := tab.audit(); err != nil {
			t.Error(err)
		}
	}
	put("a", cache.Stamp{Time: 5, Node: 2})
	put("b", cache.Stamp{Time: 5, Node: 3})
	put("a", cache.Stamp{Time: 6, Node: 9})
	put("b", cache.Stamp{Time: 6, Node: 1})
}

func (t *Table) get(key string, hash uint64, now int64) (el cache.Element, found, over bool) {
	e, over, _ := t.findForRead(t.shard(hash), key, hash, now)
	if e != nil {
		e.load(&el)
	}
	return el, e != nil, over
}

// A shard's purge queue stays small when the same key is put and removed repeatedly.
func TestPurgeQueueIsBounded(t *testing.T) {
	g := open(t, Config{Policy: ByStamp, MaxObjects: -1})
	for range 10_000 {
		g.put("k", "v")
		g.remove("k")
	}
	if n := g.shard(g.Hash("k")).purgeQueue.length; n > 2+minPurgeQueue+1 {
		t.Errorf("the purge queue has %d entries for one tombstone, want at most %d", n, 2+minPurgeQueue+1)
	}
}

func TestSharedAttributesAreBounded(t *testing.T) {
	attrs := newAttributes(&cache.DefaultAttributes)
	for size := range 3 * maxInterned {
		if got := attrs.Of(&cache.Attributes{Size: size}); got.Size != size {
			t.Fatalf("interned attributes for size %d = %+v, want the same size", size, got)
		}
	}
	if n := len(attrs.interned); n > maxInterned {
		t.Errorf("%d attribute sets are interned, want at most %d", n, maxInterned)
	}
}

func TestDueElementIsHiddenUntilTheHorizon(t *testing.T) {
	logTime := base
	g := open(t, Config{MaxObjects: -1, Hooks: Hooks{LogTime: func(int64) int64 { return logTime }}})
	g.putMany("k", 1, 1, forAnHour)
	g.pass(2 * time.Hour)
	for _, want := range []int{1, 0} {
		if _, found := g.Get(g.now, "k0"); found || g.Len() != want {
			t.Errorf("Get of an expired key: found %v, Len %d; want false, %d", found, g.Len(), want)
		}
		logTime = g.now
	}
}

// Writes through a Cursor do not change values that Get returned earlier. The fixture's cleanup also
// checks the table's counters.
func TestCursorChangesNoValueThatAReaderHas(t *testing.T) {
	g := open(t, Config{MaxObjects: -1})
	g.put("k", "old")
	change := func(f func(*Cursor)) cache.Element {
		var c Cursor
		g.Lock(g.Hash("k"))
		c.Seek(g.Table, "k", g.Hash("k"))
		f(&c)
		c.Restamp(g.clock.Next(g.now), g.now, g.now)
		g.Unlock(g.Hash("k"))
		e, _ := g.Get(g.now, "k")
		return e
	}
	first := change(func(c *Cursor) { c.SetBytes("first", "", nil) })
	second := change(func(c *Cursor) { c.SetBytes("other", "", nil) })
	third := change(func(c *Cursor) { c.PatchBytes(100, func(b []byte) bool { return copy(b, "e") > 0 }) })
	got := []string{first.Value.Bytes, second.Value.Bytes, third.Value.Bytes}
	if want := []string{"first", "other", "ether" + strings.Repeat("\x00", 95)}; !slices.Equal(got, want) {
		t.Errorf("values read = %q, want %q", got, want)
	}
}

// collidingKeys returns two keys with the same 32-bit index hash, followed by keys whose hashes are
// zero in the given bits.
func collidingKeys(bits uint64) (keys []string) {
	tab := newTable(ByStamp, 1, -1, nil)
	seen := map[uint32]string{}
	for i := 0; keys == nil; i++ {
		key := "twin" + strconv.Itoa(i)
		if twin, found := seen[uint32(tab.Hash(key))]; found {
			keys = []string{twin, key}
		}
		seen[uint32(tab.Hash(key))] = key
	}
	for i := 0; len(keys) <= 40; i++ {
		if key := "k" + strconv.Itoa(i); tab.Hash(key)&bits == 0 {
			keys = append(keys, key)
		}
	}
	return keys
}
