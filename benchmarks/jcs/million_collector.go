// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"fmt"
	"math/rand/v2"
	"os"
	"runtime"
	"runtime/metrics"
	"time"

	"lateral/benchmarks/internal/harness"
)

// collector measures a region, which a single goroutine fills
// and then overwrites at random. Overwriting begins and ends with the end of a
// collection: in a fixed time the share would depend on how many happen to fit.
func (j *millionJob) collector(s setup) error {
	pid := os.Getpid()
	n, err := openReady(s)
	if err != nil {
		return err
	}
	heap, rss, value := harness.LiveHeap(), harness.Resident(pid), j.value()
	empty := readUsage()
	if err := n.putMany(j.elements, paddedKey, value); err != nil {
		return err
	}
	filled, filledRSS := readUsage(), harness.Resident(pid)-rss
	runtime.GC() // ends a cycle that may be under way
	before := readUsage()
	runtime.GC()
	began := readUsage()
	if err := j.writeProfile(); err != nil {
		return err
	}

	// The limit ends a run whose puts leave little or no garbage.
	const batch = 10_000
	puts, limit, now := 0, 10*j.cycles*max(j.elements, 100_000), began
	for ; now.cycles < began.cycles+j.cycles && puts < limit; now = readUsage() {
		if err := n.putMany(batch, j.randomKey, value); err != nil {
			return err
		}
		puts += batch
	}
	each := func(bytes int64) string { return fmt.Sprint(bytes / int64(j.elements)) }
	harness.PrintRow("live heap, bytes each", each(began.live-heap))
	harness.PrintRow("resident bytes each, filled / overwritten", each(filledRSS)+" / "+each(harness.Resident(pid)-rss))
	harness.PrintRow("CPU of one collection", harness.Time(began.cpu-before.cpu))
	harness.PrintRow("CPU per put", harness.Time((now.cpu-began.cpu)/time.Duration(puts)))
	harness.PrintRow("collector's share, filling / overwriting", fmt.Sprintf("%.1f / %.1f %%", filled.share(empty), now.share(began)))
	return nil
}

func (j *millionJob) randomKey(int) string { return paddedKey(rand.IntN(j.elements)) }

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
	return usage{s[0].Value.Float64(), s[1].Value.Float64(), int(s[2].Value.Uint64()), int64(s[3].Value.Uint64()), harness.OwnCPU()}
}

// share is the collector's percentage of the CPU time since an earlier reading.
func (u usage) share(since usage) float64 {
	gc := u.gc - since.gc
	if gc == 0 {
		return 0
	}
	return 100 * gc / (gc + u.user - since.user)
}
