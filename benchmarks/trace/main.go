// SPDX-License-Identifier: Apache-2.0

// Command trace replays the same key sequences on otter and on embedded regions of
// Lateral, and reports rate, CPU time and hit ratio. A miss is followed by a put.
//
//	go run ./benchmarks/trace
//	go run ./benchmarks/trace -file keys.txt -capacity 50000
//
// The built-in traces are synthetic and seeded. Each run gets a new cache, which the
// first quarter of the trace warms up. Otter keeps a reference to the caller's
// value, whereas Lateral copies and versions it.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"runtime"
	"strings"
	"sync/atomic"
	"time"

	"github.com/maypok86/otter/v2"
	"golang.org/x/sync/errgroup"

	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/solo"
)

var (
	capacity = flag.Int("capacity", 10_000, "elements that a cache holds")
	requests = flag.Int("requests", 1_000_000, "length of a built-in trace")
	rounds   = flag.Int("rounds", 3, "interleaved rounds, whose medians are reported")
	regions  = flag.String("regions", "tinylfu,lru,replicated", "regions of Lateral")
	file     = flag.String("file", "", "replay this file of keys, separated by white space, instead of the built-in traces")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	if err := run(); err != nil {
		log.Fatal("trace: ", err)
	}
}

func run() error {
	if min(*capacity, *requests, *rounds) < 1 {
		return errors.New("-capacity, -requests and -rounds must be positive")
	}
	traces, err := chooseTraces()
	if err != nil {
		return err
	}
	fmt.Printf("%s\ncapacity %d, %d requests, medians of %d rounds; with 1 / %d goroutines\n\n", meter.Header(), *capacity, len(traces[0].keys), *rounds, runtime.GOMAXPROCS(0))
	rows := [][]string{{"Trace", "Cache", "Hits, %", "M requests/s", "Rate × otter", "CPU × otter"}}
	kinds := strings.Split("otter,"+*regions, ",")
	for _, t := range traces {
		one, err := interleave(kinds, t.keys, 1)
		if err != nil {
			return err
		}
		all, err := interleave(kinds, t.keys, runtime.GOMAXPROCS(0))
		if err != nil {
			return err
		}
		both := func(a, b float64, decimals int) string {
			return meter.Fixed(a, decimals) + " / " + meter.Fixed(b, decimals)
		}
		for i, kind := range kinds {
			a, b := one[i], all[i]
			rows = append(rows, []string{t.name, kind, both(100*a.hits, 100*b.hits, 1), both(a.rate/1e6, b.rate/1e6, 1),
				both(a.rate/one[0].rate, b.rate/all[0].rate, 2), both(a.cpu/one[0].cpu, b.cpu/all[0].cpu, 2)})
		}
	}
	fmt.Print(meter.Table(rows))
	return nil
}

// A result is the hit ratio, requests per second, and seconds of CPU time.
type result struct{ hits, rate, cpu float64 }

// interleave returns the medians of each kind of cache.
func interleave(kinds, keys []string, goroutines int) (medians []result, err error) {
	samples := make([]struct{ hits, rate, cpu []float64 }, len(kinds))
	for range *rounds {
		for i, kind := range kinds {
			r, err := measure(kind, *capacity, keys, goroutines)
			if err != nil {
				return nil, err
			}
			s := &samples[i]
			s.hits, s.rate, s.cpu = append(s.hits, r.hits), append(s.rate, r.rate), append(s.cpu, r.cpu)
		}
	}
	for _, s := range samples {
		medians = append(medians, result{meter.Median(s.hits), meter.Median(s.rate), meter.Median(s.cpu)})
	}
	return medians, nil
}

func measure(kind string, capacity int, keys []string, goroutines int) (result, error) {
	get, closeCache, err := open(kind, capacity)
	if err != nil {
		return result{}, err
	}
	defer closeCache()
	warm, timed := keys[:len(keys)/4], keys[len(keys)/4:]
	if _, err := replay(get, warm, 1); err != nil {
		return result{}, err
	}
	runtime.GC()
	began, cpu := time.Now(), meter.CPU(os.Getpid())
	hits, err := replay(get, timed, goroutines)
	n := float64(len(timed))
	return result{float64(hits) / n, n / time.Since(began).Seconds(), (meter.CPU(os.Getpid()) - cpu).Seconds()}, err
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

func open(kind string, capacity int) (_ lookup, closeCache func(), _ error) {
	value := strings.Repeat("v", 100)
	if kind == "otter" {
		c, err := otter.New(&otter.Options[string, string]{MaximumSize: capacity})
		return func(key string) (bool, error) {
			_, hit := c.GetIfPresent(key)
			if !hit {
				c.Set(key, value)
			}
			return hit, nil
		}, func() { c.StopAllGoroutines() }, err
	}
	ctx := context.Background()
	n, r, err := solo.Open(kind, capacity, "")
	return func(key string) (bool, error) {
		_, hit, err := r.Get(ctx, key)
		if !hit && err == nil {
			err = r.Put(ctx, key, value)
		}
		return hit, err
	}, func() { n.Close() }, err
}
