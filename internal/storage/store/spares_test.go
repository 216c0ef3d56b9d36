// SPDX-License-Identifier: Apache-2.0

package store

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"
	"unsafe"

	"lateral/internal/base/cache"
)

type soleOrder struct{}

func (soleOrder) Role() Role  { return Primary }
func (soleOrder) Enter() bool { return true }
func (soleOrder) Leave()      {}

func fullDatabase(t *testing.T) *fixture {
	budget := NewBudget(func() int64 { return base })
	budget.SetLimit(1 << 20)
	return open(t, Config{Policy: ByStamp, MaxObjects: -1, Budget: budget, Order: soleOrder{}, Hooks: Hooks{Lost: func(Record, cache.Stamp) {}}})
}

func (g *fixture) allocationOf(key string) unsafe.Pointer {
	e, _ := g.shard(g.Hash(key)).find(key, uint32(g.Hash(key)))
	return unsafe.Pointer(e.head)
}

func TestFullCacheReusesMemory(t *testing.T) {
	g := fullDatabase(t)
	const writes = 50_000
	allocations := map[unsafe.Pointer]bool{} // prevents garbage collection, so a repeated address means that the table reused it
	for i := range writes {
		key := fmt.Sprintf("key%06d", i)
		g.pass(1e6)
		g.write(cache.Element{Key: key, Value: text(strings.Repeat("v", 100)), Attr: forAnHour})
		g.budget.Admit()
		allocations[g.allocationOf(key)] = true
	}
	if g.Len() > writes/5 || len(allocations) > 2*g.Len() {
		t.Errorf("%d writes used %d allocations for %d remaining keys, want at most 2 per key and at most 10000 keys", writes, len(allocations), g.Len())
	}
}

// Memory is also reused for keys that grow in several steps, as with HSET followed by EXPIRE.
func TestFullCacheReusesMemoryOfGrowingKeys(t *testing.T) {
	g := fullDatabase(t)
	const writes = 50_000
	allocations, final := map[unsafe.Pointer]bool{}, strings.Repeat("v", 115)
	for i := range writes {
		key := fmt.Sprintf("key%06d", i)
		g.pass(1e6)
		g.put(key, "short")
		allocations[g.allocationOf(key)] = true
		var at Cursor
		g.Lock(g.Hash(key))
		at.Seek(g.Table, key, g.Hash(key))
		at.SetBytes(final, "", nil)
		allocations[unsafe.Pointer(at.Entry.head)] = true
		at.SetAttr(g.attrs.Of(forAnHour))
		allocations[unsafe.Pointer(at.Entry.head)] = true
		if at.Entry.LentKey() != key || at.Entry.Bytes() != final {
			t.Errorf("entry of %s = %q: %q, want the same key with its final value", key, at.Entry.LentKey(), at.Entry.Bytes())
		}
		g.Unlock(g.Hash(key))
		g.budget.Admit()
	}
	if g.Len() > writes/5 || len(allocations) > 4*g.Len() { // each key needs three allocations until the cache is full
		t.Errorf("%d keys used %d allocations and %d remain, want at most 4 per remaining key and at most 10000 keys", writes, len(allocations), g.Len())
	}
}

func TestLargeValuesLeaveNoSparesOfSmallOnes(t *testing.T) {
	g := fullDatabase(t)
	g.putMany("small", 20_000, 20, forAnHour)
	g.pass(time.Minute)
	g.putMany("large", 5, 100<<10, forAnHour)
	if kept := g.budget.spares.bytes.Load(); kept > 0 {
		t.Errorf("%d bytes of spare allocations are kept, want 0", kept)
	}
}

// Keys and values that the table has returned never change, even after their entry is overwritten or
// evicted and its memory is reused.
func TestReuseChangesNothingThatWasRead(t *testing.T) {
	g, r := fullDatabase(t), rand.New(rand.NewPCG(1, 2))
	var kept, copies []string
	keep := func(texts ...string) {
		for _, s := range texts {
			kept, copies = append(kept, s), append(copies, strings.Clone(s))
		}
	}
	valueOf := func(key string) string { return strings.Repeat(key, 5+len(key)%3*5) }
	for i := range 60_000 {
		key := fmt.Sprint("key", i-r.IntN(2)*r.IntN(min(i+1, 3000)))
		g.write(cache.Element{Key: key, Value: text(valueOf(key)), Attr: forAnHour})
		switch r.IntN(100) {
		case 0:
			keys, _ := g.Scan(g.now, r.Uint64()>>19<<19, 10)
			keep(keys...)
		case 1:
			random, _ := g.RandomKey(g.now)
			keep(random)
		case 2:
			e, _ := g.Get(g.now, key)
			keep(e.Key, e.Value.Bytes)
		case 3:
			e, _ := g.Head(g.now, key)
			keep(e.Key)
		case 4:
			value, _, _ := g.Borrow(g.now, key, nil)
			keep(value)
		}
	}
	if !slices.Equal(kept, copies) {
		t.Error("a string changed after the table returned it")
	}
	g.Each(func(rec Record) bool {
		if rec.Value.Bytes != valueOf(rec.Key) {
			t.Fatalf("value of %q = %q, want %q", rec.Key, rec.Value.Bytes, valueOf(rec.Key))
		}
		return true
	})
}

func TestPoolHasTheColdestOfASample(t *testing.T) {
	r := rand.New(rand.NewPCG(1, 2))
	for size := range 3 * sampleSize {
		sample := make([]evictionCandidate, size)
		for i := range sample {
			sample[i].order = r.Int64N(int64(1 + size%50))
		}
		want := slices.SortedFunc(slices.Values(sample), func(x, y evictionCandidate) int { return cmp.Compare(x.order, y.order) })
		want = want[:min(max(size/victimsPart, 1), size)]
		slices.Reverse(want)
		var p victimPool
		p.fill(sample, base)
		if !slices.Equal(p.victims, want) {
			t.Fatalf("victims from a sample of %d = %v, want %v", size, p.victims, want)
		}
	}
}
