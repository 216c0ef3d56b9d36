// SPDX-License-Identifier: Apache-2.0

//go:build unix

package main

import (
	"context"
	"fmt"
	"log"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/metrics"
	"strings"
	"time"

	"lateral/benchmarks/internal/meter"
)

func collectorHeader() string {
	return meter.Table([][]string{{fmt.Sprintf("%d elements of %d + %d bytes", *elements, len(key(0)), *size),
		"Live heap, bytes each", "Resident, filled / overwritten", "CPU of one collection", "CPU per put", "Collector's share, filling / overwriting"}})
}

// collector prints the table's row for one region, which a single goroutine fills
// and then overwrites at random. Overwriting begins and ends with the end of a
// collection: in a fixed time the share would depend on how many happen to fit.
func collector() {
	pid := os.Getpid()
	_, r := open(false)
	heap, rss := meter.LiveHeap(), meter.Resident(pid)
	value := strings.Repeat("v", *size)
	put := func(i int) {
		if err := r.Put(context.Background(), key(i), value); err != nil {
			log.Fatal(err)
		}
	}
	empty := readUsage()
	for i := range *elements {
		put(i)
	}
	filled, filledRSS := readUsage(), meter.Resident(pid)-rss
	runtime.GC() // ends a cycle that may be under way
	before := readUsage()
	runtime.GC()
	began := readUsage()
	profile()

	// The limit ends a run whose puts leave little or no garbage.
	puts, limit, now := 0, 10**cycles*max(*elements, 100_000), began
	for ; now.cycles < began.cycles+*cycles && puts < limit; now = readUsage() {
		for range 10_000 {
			put(rand.IntN(*elements))
			puts++
		}
	}
	n := int64(*elements)
	fmt.Printf("| %s | %d | %d / %d | %v | %v | %.1f / %.1f %% |\n", *kinds, (began.live-heap)/n, filledRSS/n, (meter.Resident(pid)-rss)/n,
		(began.cpu - before.cpu).Round(time.Millisecond), (now.cpu-began.cpu)/time.Duration(puts), filled.share(empty), now.share(began))
}

// usage is a reading of the runtime's counters. It updates gc and user at the end
// of each collection, from the wall clock, so they need an otherwise idle machine.
type usage struct {
	gc, user float64 // seconds; gc is marking, also on idle cores, and pauses, but not sweeping
	cycles   int
	live     int64
	cpu      time.Duration // as the kernel counts it
}

func readUsage() usage {
	s := []metrics.Sample{{Name: "/cpu/classes/gc/total:cpu-seconds"}, {Name: "/cpu/classes/user:cpu-seconds"},
		{Name: "/gc/cycles/total:gc-cycles"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(s)
	return usage{s[0].Value.Float64(), s[1].Value.Float64(), int(s[2].Value.Uint64()), int64(s[3].Value.Uint64()), meter.CPU(os.Getpid())}
}

// share is the collector's percentage of the CPU time since an earlier reading.
func (u usage) share(since usage) float64 {
	gc := u.gc - since.gc
	if gc == 0 {
		return 0
	}
	return 100 * gc / (gc + u.user - since.user)
}
