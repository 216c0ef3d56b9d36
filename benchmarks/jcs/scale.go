// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"runtime"
	"slices"
	"strconv"
	"syscall"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A scaleJob measures what a mesh costs as it grows. The nodes of a mesh share a process, which is new for each size.
// TestScale has the counts that do not depend on the machine, in virtual time:
//
//	go test -tags ci ./benchmarks/jcs -run TestScale -v -clusters "10 30 100"
type scaleJob struct {
	sizes       []int
	modes       []string
	puts, batch int
	rest, most  time.Duration
	inMemory    bool
}

func (j *scaleJob) Flags(flags *flag.FlagSet) {
	harness.Counts(flags, &j.sizes, "nodes", []int{10, 30, 100}, "sizes of the clusters")
	harness.Choice(flags, &j.modes, "modes", []string{replicate, invalidate}, "how the region is coherent")
	harness.Count(flags, &j.puts, "puts", 2000, "puts whose cost is taken")
	flags.IntVar(&j.batch, "batch", 0, "start so many at a time, each when those before are linked; 0: all at once")
	flags.DurationVar(&j.rest, "rest", 10*time.Second, "how long a cluster is watched at rest")
	flags.DurationVar(&j.most, "most", 5*time.Minute, "how long one cluster may take")
	flags.BoolVar(&j.inMemory, "memory", false, "a network in memory, which needs no files, in place of TCP")
}

// Measure goes on after a size has failed, and returns all errors.
func (j *scaleJob) Measure(r *harness.Run) error {
	if len(r.Step) > 0 {
		n, err := strconv.Atoi(r.Step[1])
		if err != nil {
			return err
		}
		return j.measure(r.Step[0], n)
	}
	if slices.Min(j.sizes) < 2 {
		return errors.New("-nodes must be at least 2")
	}
	harness.PrintMachine()
	harness.PrintHead("mode", "nodes", "formed", "links made / kept", "its CPU per node", "idle CPU per node", "frames/s", "bytes/s",
		"CPU per put and peer", "all have the puts", "one more joins", "its CPU", "memory per link")
	var errs []error
	for _, mode := range j.modes {
		for _, n := range j.sizes {
			errs = append(errs, r.Complete(fmt.Sprint(mode, " ", n), r.Again(mode, strconv.Itoa(n))))
		}
	}
	return errors.Join(errs...)
}

// measure prints the row of one cluster.
func (j *scaleJob) measure(mode string, n int) error {
	c := onLoopback(mode)
	if j.inMemory {
		c = inMemory(mode)
	} else if err := files(n*n + n + 1000); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(background, j.most)
	defer cancel()
	before, cpu := memory(), harness.OwnCPU()
	formed, err := c.form(ctx, n, j.batch)
	if err != nil {
		return err
	}
	forming, made := harness.OwnCPU()-cpu, float64(c.links.ever)/float64(n*(n-1))
	time.Sleep(5 * time.Second)
	perLink := float64(memory()-before) / float64(n*(n-1))
	f0, b0 := c.total()
	cpu, began := harness.OwnCPU(), time.Now()
	time.Sleep(j.rest)
	resting, watched := harness.OwnCPU()-cpu, time.Since(began).Seconds()
	f1, b1 := c.total()
	all := float64(n) * watched
	putCPU, putTime, err := c.puts(ctx, j.puts)
	if err != nil {
		return err
	}
	cpu, began = harness.OwnCPU(), time.Now()
	if err := c.start(); err != nil {
		return err
	}
	joined, err := c.linked(ctx, began)
	if err != nil {
		return err
	}
	if err := c.nodes[n].WaitReady(ctx); err != nil {
		return err
	}
	joining := harness.OwnCPU() - cpu
	idle := resting.Seconds() / watched * joined.Seconds() // what the cluster uses anyway
	harness.PrintRow(mode, strconv.Itoa(n), harness.Time(formed), harness.Fixed(made, 2), harness.Time(forming/time.Duration(n)),
		fmt.Sprintf("%.2f %%", 100*resting.Seconds()/all), harness.Fixed((f1-f0)/all, 0), harness.Fixed((b1-b0)/all, 0),
		harness.Time(putCPU/time.Duration(j.puts*(n-1))), harness.Time(putTime), harness.Time(joined),
		harness.Time(max(joining-time.Duration(idle*float64(time.Second)), 0)), fmt.Sprintf("%.1f KiB", perLink/1024))
	return nil // the process ends with the cluster
}

// puts writes at the first node until every other has all of it.
func (c *cluster) puts(ctx context.Context, n int) (cpu, took time.Duration, err error) {
	cpu, began := harness.OwnCPU(), time.Now()
	for i := range n {
		if err := c.put(ctx, fmt.Sprint("key", i), 100); err != nil {
			return 0, 0, err
		}
	}
	err = c.nodes[0].Barrier(ctx)
	return harness.OwnCPU() - cpu, time.Since(began), err
}

// total sums what all nodes have read.
func (c *cluster) total() (frames, bytes float64) {
	for _, n := range c.nodes {
		for _, e := range n.Status().Endpoints {
			frames += float64(e.Counters["frames_in"])
			bytes += float64(e.Counters["bytes_in"])
		}
	}
	return frames, bytes
}

// memory is what the heap and stacks take.
func memory() int64 {
	runtime.GC()
	var m runtime.MemStats
	runtime.ReadMemStats(&m)
	return int64(m.HeapInuse + m.StackInuse)
}

// files has the process hold as many open as it may, which must be so many.
func files(n int) error {
	var l syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &l); err != nil {
		return err
	}
	l.Cur = l.Max
	if l.Cur < uint64(n) {
		return fmt.Errorf("it takes %d open files, and %d are allowed: raise ulimit -Hn, or see -memory", n, l.Cur)
	}
	return syscall.Setrlimit(syscall.RLIMIT_NOFILE, &l)
}
