// SPDX-License-Identifier: Apache-2.0

//go:build unix

package store

import (
	"fmt"
	"math/rand/v2"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

func cpuTime(b *testing.B) time.Duration {
	var usage syscall.Rusage
	if err := syscall.Getrusage(syscall.RUSAGE_SELF, &usage); err != nil {
		b.Fatal(err)
	}
	return time.Duration(usage.Utime.Nano() + usage.Stime.Nano())
}

// BenchmarkFullCache reports the CPU time of writes, reads and garbage collections in a cache of
// 512 MiB that has been evicting for a while, so that neighbouring slots point to unrelated addresses.
// Run it with -benchtime 1x.
func BenchmarkFullCache(b *testing.B) {
	const limit, writes, collections = 512 << 20, 2_000_000, 5
	for b.Loop() {
		var g *fixture
		budget := NewBudget(func() int64 { return g.now })
		g = open(b, Config{Policy: ByStamp, MaxObjects: -1, Budget: budget, Order: soleOrder{}, Hooks: Hooks{Lost: func(Record, cache.Stamp) {}}})
		budget.SetLimit(limit)
		random, filler, written := rand.New(rand.NewPCG(1, 2)), strings.Repeat("v", 220), 0
		write := func(int) {
			if written++; written%1000 == 0 {
				g.now++
			}
			budget.Admit()
			g.write(cache.Element{Key: fmt.Sprint("key:", written), Value: text(filler[:100+random.IntN(120)]), Attr: forAnHour})
		}
		measure := func(n, per int, unit string, work func(i int)) {
			began := cpuTime(b)
			for i := range n {
				work(i)
			}
			b.ReportMetric(float64(cpuTime(b)-began)/float64(per), unit)
		}
		measure(writes, writes, "ns/insert", write)
		measure(2*writes, 2*writes, "ns/evicting-write", write)
		budget.Reconcile()
		measure(writes, writes, "ns/read", func(int) { g.Borrow(g.now, fmt.Sprint("key:", written-random.IntN(g.Len())), func(string) {}) })
		runtime.GC()
		measure(collections, collections*g.Len(), "ns/key-collected", func(int) { runtime.GC() })
		var heap runtime.MemStats
		runtime.ReadMemStats(&heap)
		b.ReportMetric(float64(g.Len())*(1<<30)/limit, "keys/GiB")
		b.ReportMetric(float64(heap.HeapAlloc)/float64(g.Len()), "heap-B/key")
	}
}
