// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral/benchmarks/internal/harness"
)

// A traceJob replays the same key sequences on embedded regions and, with the build tag otter, on otter. It reports
// rate, CPU time and hit ratio. A miss is followed by a put.
//
// The built-in traces are synthetic and seeded. Each run gets a new cache, which the first quarter of the trace warms
// up. Otter keeps a reference to the caller's value, whereas Lateral copies and versions it.
type traceJob struct {
	capacity, requests, rounds int
	kinds                      []string
	file                       string
}

func (j *traceJob) Flags(flags *flag.FlagSet) {
	harness.Count(flags, &j.capacity, "capacity", 10_000, "elements that a cache holds")
	harness.Count(flags, &j.requests, "requests", 1_000_000, "length of a built-in trace")
	harness.Count(flags, &j.rounds, "rounds", 3, "interleaved rounds, whose medians are reported")
	harness.Choice(flags, &j.kinds, "regions", soloKinds, "the regions")
	flags.StringVar(&j.file, "file", "", "replay this file of keys, separated by white space, instead of the built-in traces")
}

func (j *traceJob) Measure(*harness.Run) error {
	traces, err := j.traces()
	if err != nil {
		return err
	}
	kinds, cores := slices.Concat(rivals, j.kinds), runtime.GOMAXPROCS(0)
	harness.PrintMachine()
	fmt.Printf("capacity %d, %d requests, medians of %d rounds; with 1 / %d goroutines\n", j.capacity, len(traces[0].keys), j.rounds, cores)
	harness.PrintHead("trace", "cache", "hits, %", "M requests/s", "rate × "+kinds[0], "CPU × "+kinds[0])
	for _, t := range traces {
		var samples [2][]harness.Samples
		for i, goroutines := range []int{1, cores} {
			samples[i], err = harness.Interleave(kinds, 0, j.rounds, func(kind string) (harness.Figures, error) {
				return measureTrace(kind, j.capacity, t.keys, goroutines)
			})
			if err != nil {
				return err
			}
		}
		both := func(decimals int, figure func([]harness.Samples) float64) string {
			return harness.Fixed(figure(samples[0]), decimals) + " / " + harness.Fixed(figure(samples[1]), decimals)
		}
		for i, kind := range kinds {
			harness.PrintRow(t.name, kind,
				both(1, func(s []harness.Samples) float64 { return 100 * s[i].Median("hits") }),
				both(1, func(s []harness.Samples) float64 { return s[i].Median("rate") / 1e6 }),
				both(2, func(s []harness.Samples) float64 { return s[i].Median("rate") / s[0].Median("rate") }),
				both(2, func(s []harness.Samples) float64 { return s[i].Median("cpu") / s[0].Median("cpu") }))
		}
	}
	return nil
}

type trace struct {
	name string
	keys []string
}

func (j *traceJob) traces() ([]trace, error) {
	if j.file == "" {
		return synthetic(j.capacity, j.requests), nil
	}
	text, err := os.ReadFile(j.file)
	if err != nil {
		return nil, err
	}
	keys := strings.Fields(string(text))
	if len(keys) == 0 {
		return nil, fmt.Errorf("%s has no keys", j.file)
	}
	return []trace{{filepath.Base(j.file), keys}}, nil
}

// synthetic makes three traces: uniform reads of keys that all fit; a Zipf
// distribution over 100 times the capacity; and the same with a fifth of the
// requests spent on scans of keys that never recur, each as long as the cache.
func synthetic(capacity, requests int) []trace {
	random := rand.New(rand.NewPCG(1, 2))
	universe := 100 * capacity
	zipf := rand.NewZipf(random, 1.01, 1, uint64(universe-1))
	build := func(name string, id func(i int) int) trace {
		// One string holds all keys, so the trace adds few objects for the collector to mark.
		var b strings.Builder
		for i := range requests {
			fmt.Fprintf(&b, "user:%09d ", id(i))
		}
		return trace{name, strings.Fields(b.String())}
	}
	return []trace{
		build("all hits", func(int) int { return random.IntN(capacity/2 + 1) }),
		build("Zipf", func(int) int { return int(zipf.Uint64()) }),
		build("Zipf with scans", func(i int) int {
			if i/capacity%5 == 4 {
				return universe + i
			}
			return int(zipf.Uint64())
		}),
	}
}

// measureTrace returns the share of "hits", the "rate" per second, and the seconds of "cpu".
func measureTrace(kind string, capacity int, keys []string, goroutines int) (harness.Figures, error) {
	get, closeCache, err := openCache(kind, capacity)
	if err != nil {
		return nil, err
	}
	defer closeCache()
	warm, timed := keys[:len(keys)/4], keys[len(keys)/4:]
	if _, err := replay(get, warm, 1); err != nil {
		return nil, err
	}
	runtime.GC()
	began, cpu := time.Now(), harness.OwnCPU()
	hits, err := replay(get, timed, goroutines)
	n := float64(len(timed))
	return harness.Figures{"hits": float64(hits) / n, "rate": n / time.Since(began).Seconds(), "cpu": (harness.OwnCPU() - cpu).Seconds()}, err
}

// replay hands out the keys in small batches, which keeps the goroutines at about
// the same place in the trace.
func replay(get lookup, keys []string, goroutines int) (int64, error) {
	const batch = 256
	var next, hits atomic.Int64
	var g errgroup.Group
	for range goroutines {
		g.Go(func() error {
			var n int64
			for {
				from := int(next.Add(batch) - batch)
				if from >= len(keys) {
					hits.Add(n)
					return nil
				}
				for _, key := range keys[from:min(from+batch, len(keys))] {
					hit, err := get(key)
					if err != nil {
						return err
					}
					if hit {
						n++
					}
				}
			}
		})
	}
	err := g.Wait()
	return hits.Load(), err
}

// A lookup gets a key, and puts it after a miss.
type lookup func(key string) (hit bool, err error)

func openCache(kind string, capacity int) (_ lookup, closeCache func(), _ error) {
	if slices.Contains(rivals, kind) {
		return openRival(capacity)
	}
	n, err := openReady(solo(kind, capacity))
	return func(key string) (bool, error) {
		_, hit, err := n.region.Get(background, key)
		if !hit && err == nil {
			err = n.region.Put(background, key, hundredBytes)
		}
		return hit, err
	}, func() { n.Close() }, err
}
