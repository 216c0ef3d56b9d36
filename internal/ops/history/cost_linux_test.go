// SPDX-License-Identifier: Apache-2.0

//go:build ci

package history_test

import (
	"fmt"
	"runtime"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"lateral"
	"lateral/internal/base/cache"
	"lateral/internal/base/ccf"
	"lateral/internal/ops/metrics"
)

func threadTime() time.Duration {
	var ts unix.Timespec
	unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &ts)
	return time.Duration(ts.Nano())
}

func liveHeap() float64 {
	var s runtime.MemStats
	runtime.GC()
	runtime.ReadMemStats(&s)
	return float64(s.HeapAlloc)
}

// BenchmarkCollect measures the CPU cost of recording one second with 100,000 operations on 200 evicting regions. It
// also measures the memory for a day of history, because the ring buffers are allocated up front.
func BenchmarkCollect(b *testing.B) {
	const operations = 100_000
	cfg, err := ccf.Parse(ccf.Source{Name: "cache.ccf", Data: []byte("jcs.default=\njcs.default.cacheattributes.MaxObjects=20\n")})
	if err != nil {
		b.Fatal(err)
	}
	n, err := lateral.Open(b.Context(), lateral.Config{CCF: cfg})
	if err != nil {
		b.Fatal(err)
	}
	defer n.Close()
	second := func() {
		for i := range operations {
			c := cache.Command{Op: cache.Get, Region: fmt.Sprint("Region", i/10%200), Key: fmt.Sprint(i / 10)}
			if i%10 == 0 {
				c.Op = cache.Put
			}
			if _, err := n.Do(b.Context(), c); err != nil {
				b.Fatal(err)
			}
		}
	}
	second()
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	heap, m, cpu := liveHeap(), n.History(), time.Duration(0)
	for b.Loop() {
		second()
		before, since := threadTime(), time.Now()
		for range operations / metrics.SampleRate {
			m.Observe(time.Since(since), metrics.SampleRate)
		}
		m.Sample()
		cpu += threadTime() - before
	}
	b.ReportMetric(0, "ns/op")
	b.ReportMetric(100*cpu.Seconds()/float64(b.N), "%core")
	b.ReportMetric((liveHeap()-heap)/(1<<20), "MiB")
}
