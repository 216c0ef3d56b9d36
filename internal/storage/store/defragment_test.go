// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"lateral/internal/base/cache"
	"lateral/internal/storage/collection"
	"runtime"
	"strings"
	"testing"
	"unsafe"
)

func spansInUse() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse)
}

func TestDefragmentFreesSpans(t *testing.T) {
	for _, size := range []int{200, 3000, 9000} {
		const bytes = 8 << 20
		b := NewBudget(func() int64 { return base })
		g := open(t, Config{Policy: ByAccess, MaxObjects: -1, Budget: b})
		g.putMany("k", bytes/size, size, forAnHour)
		kept := func(key string) bool { return g.Hash(key)%4 == 0 }
		for i := range bytes / size {
			if key := fmt.Sprint("k", i); !kept(key) {
				g.remove(key)
			}
		}
		before := spansInUse()
		b.Defragment(false)
		if freed := before - spansInUse(); freed < bytes/3 {
			t.Errorf("values of %d bytes: Defragment freed %d bytes, want at least %d", size, freed, bytes/3)
		}
		for i := range bytes / size {
			key := fmt.Sprint("k", i)
			if e, _ := g.Get(base, key); kept(key) && (e.Value.Bytes != strings.Repeat("v", size) || *e.Attr != *forAnHour) {
				t.Fatalf("after Defragment, %s = %.20q with %+v, want the original value and TTL", key, e.Value.Bytes, e.Attr)
			}
		}
	}
}

func TestDefragmentMovesLeavesUnlessPinned(t *testing.T) {
	const keys, bytes = 400, 8 << 20
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{Policy: ByAccess, MaxObjects: -1, Budget: b})
	for i := range keys {
		edit := collection.Replace(collection.List)
		edit.SetPlain()
		for range bytes / keys / 20 {
			edit.Push(collection.End(1), "sixteen bytes ..")
		}
		g.write(cache.Element{Key: fmt.Sprint("k", i), Value: Stored(edit.Value(), base)})
	}
	for i := range keys {
		if i%4 != 0 {
			g.remove(fmt.Sprint("k", i))
		}
	}
	before := spansInUse()
	b.Pin()
	if freed := b.Defragment(false); freed > bytes/100 {
		t.Errorf("Defragment while pinned = %d bytes, want at most %d", freed, bytes/100)
	}
	b.Unpin()
	b.Defragment(false)
	if freed := before - spansInUse(); freed < bytes/16 {
		t.Errorf("Defragment freed %d bytes, want at least %d", freed, bytes/16)
	}
	g.Check()
}

// A defragmentation allocates the copy of a value while the shard is unlocked, because an allocation
// may have to wait for the garbage collector. A write in that interval is not lost.
func TestDefragmentAllocatesWithoutTheLock(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{Policy: ByAccess, MaxObjects: -1, Shards: 1, Budget: b})
	g.put("k", strings.Repeat("o", 100))
	var target []byte
	b.eachMovable(valueVisitor{
		skipByAddress: func(uintptr) bool { return false },
		ready:         func([]byte) bool { return target != nil },
		prepare: func(span heapSpan) {
			if !g.shards[0].mu.TryLock() {
				t.Error("the shard is locked during the allocation")
				return
			}
			g.shards[0].mu.Unlock()
			g.put("k", strings.Repeat("n", 100))
			target = make([]byte, span.class())
		},
		replace: func(memory []byte) []byte { return target[:copy(target, memory)] },
	})
	if e, _ := g.Get(base, "k"); e.Value.Bytes != strings.Repeat("n", 100) || g.allocationOf("k") != unsafe.Pointer(unsafe.SliceData(target)) {
		t.Errorf("value = %.10q at %p, want the new value at %p", e.Value.Bytes, g.allocationOf("k"), target)
	}
}

// The census keeps arenas apart that share a chain of its hash table.
func TestCensusOfDistantArenas(t *testing.T) {
	var c heapCensus
	const near, far = 3 * arenaSize, (3 + uintptr(len(c.arenas))) * arenaSize
	c.set(near, heapPage{class: 16})
	if got := c.at(far); got != nil {
		t.Errorf("page of an unknown arena = %v, want nil", got)
	}
	c.set(far, heapPage{class: 32})
	spans := 0
	for range c.spans {
		spans++
	}
	if c.at(near).class != 16 || c.at(far).class != 32 || spans != 2 {
		t.Errorf("classes %d and %d in %d spans, want 16 and 32 in 2", c.at(near).class, c.at(far).class, spans)
	}
}
