// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"fmt"
	"math/bits"
	"runtime"
	"runtime/debug"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral"
	"lateral/benchmarks/internal/harness"
	"lateral/internal/app/cli/bench"
)

// gets times those of two goroutines: alone, beside a writer whose values are the garbage, and with the collector
// running all the time.
func (j *millionJob) gets(s setup) error {
	n, err := j.openFilled(s)
	if err != nil {
		return err
	}
	value := j.value()
	return errors.Join(
		j.writeProfile(),
		j.getsBeside(n, "alone", nil),
		j.getsBeside(n, "beside a writer", func() error { return n.region.Put(background, j.randomKey(0), value) }),
		j.getsBeside(n, "beside constant collections", func() error {
			runtime.GC()
			return nil
		}))
}

// getsBeside has a third goroutine repeat a step, unless that is nil.
func (j *millionJob) getsBeside(n node, title string, step func() error) error {
	var stop atomic.Bool
	var running errgroup.Group
	var times [2]histogram
	var before, after debug.GCStats
	debug.ReadGCStats(&before)
	for i := range times {
		keys := make([]string, 100_000) // made now, because a goroutine that allocates has to help the collector
		for i := range keys {
			keys[i] = j.randomKey(i)
		}
		running.Go(func() error { return timeGets(n.region, keys, &stop, &times[i]) })
	}
	steps := 0
	running.Go(func() (err error) {
		for ; step != nil && err == nil && !stop.Load(); steps++ {
			err = step()
		}
		return err
	})
	time.Sleep(j.watch)
	stop.Store(true)
	if err := running.Wait(); err != nil {
		return err
	}
	debug.ReadGCStats(&after)
	h, collections := &times[0], after.NumGC-before.NumGC
	h.add(&times[1])
	pause := (after.PauseTotal - before.PauseTotal) / time.Duration(max(collections, 1))
	result := fmt.Sprintf("%s a second; p50 %v, p99 %v, p99.9 %v, slowest %s; %d collections, which stop all for %s each",
		bench.PlotNumber(float64(h.n)/j.watch.Seconds()), h.quantile(0.50), h.quantile(0.99), h.quantile(0.999), harness.Time(h.most), collections, harness.Time(pause))
	if step != nil {
		result += fmt.Sprintf("; beside them %s steps a second", bench.PlotNumber(float64(steps)/j.watch.Seconds()))
	}
	harness.PrintRow("gets of two readers, "+title, result)
	return nil
}

func timeGets(r *lateral.Region[string], keys []string, stop *atomic.Bool, h *histogram) error {
	for i := 0; !stop.Load(); i++ {
		began := time.Now()
		_, ok, err := r.Get(background, keys[i%len(keys)])
		took := time.Since(began)
		if !ok || err != nil {
			return errors.Join(errors.New("a key is not there"), err)
		}
		h.note(took)
	}
	return nil
}

// A histogram counts times by their magnitude, eight buckets to a doubling.
type histogram struct {
	n      uint64
	most   time.Duration
	counts [64 * 8]uint64
}

func (h *histogram) note(d time.Duration) {
	h.n++
	h.most = max(h.most, d)
	h.counts[bucket(d)]++
}

func bucket(d time.Duration) int {
	n := uint64(max(d, 8))
	top := bits.Len64(n) - 1
	return top*8 + int(n>>(top-3)&7)
}

func (h *histogram) add(o *histogram) {
	h.n += o.n
	h.most = max(h.most, o.most)
	for i, n := range o.counts {
		h.counts[i] += n
	}
}

// quantile returns the end of the bucket in which it lies.
func (h *histogram) quantile(part float64) time.Duration {
	want, seen := uint64(part*float64(h.n)), uint64(0)
	for i, n := range h.counts {
		seen += n
		if seen > want {
			return time.Duration(9+i%8) << (i/8 - 3)
		}
	}
	return h.most
}
