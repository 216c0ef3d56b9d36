// SPDX-License-Identifier: Apache-2.0

//go:build ci && linux && !race

package main

import (
	"context"
	"flag"
	"fmt"
	"runtime"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"lateral/benchmarks/internal/harness"
	"lateral/internal/testutil/lab"
)

// counts holds the cost per node of a cluster of a given size. The cluster runs in virtual time on an
// in-memory network without latency, so the costs do not depend on the machine.
type counts struct {
	nodes        int
	formed       time.Duration
	made         float64 // links opened while the cluster formed, divided by links kept
	told         float64 // bytes that a node read until the cluster was idle
	frames       float64 // frames that an idle node reads per second
	bytes        float64
	made0        float64 // bytes that an idle node allocates per second
	goroutines   float64 // per node
	memory       float64 // heap and stack bytes per node
	allocs       float64 // allocations of one put across all nodes, per peer
	joined       time.Duration
	healed, took time.Duration // recovery time after a partition; real duration of the whole run
}

// watched is both the time that a cluster gets to settle and the length of the idle measurement.
const watched = 5 * time.Second

func count(t *testing.T, mode string, nodes int, faults bool) (r counts) {
	began := time.Now() // real time, because this is outside the synctest bubble
	synctest.Test(t, func(t *testing.T) {
		c := inMemory(mode)
		defer c.close()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		before, idle := memory(), runtime.NumGoroutine()
		formed, err := c.form(ctx, nodes, 0)
		if err != nil {
			t.Fatal(err)
		}
		each := float64(nodes)
		r = counts{nodes: nodes, formed: formed, made: float64(c.links.ever) / each / (each - 1)}
		time.Sleep(watched)
		r.memory = float64(memory()-before) / each
		r.goroutines = float64(runtime.NumGoroutine()-idle) / each
		_, r.told = c.total()
		r.told /= each
		var a, b runtime.MemStats
		f0, b0 := c.total()
		runtime.ReadMemStats(&a)
		time.Sleep(watched)
		runtime.ReadMemStats(&b)
		f1, b1 := c.total()
		per := each * watched.Seconds()
		r.frames, r.bytes, r.made0 = (f1-f0)/per, (b1-b0)/per, float64(b.TotalAlloc-a.TotalAlloc)/per
		r.allocs = c.putAllocs(t) / (each - 1)
		if st := c.nodes[0].Mesh(); !st.Complete || st.Present != nodes*(nodes-1)/2 {
			t.Errorf("first node reports %d of %d links, want a complete mesh", st.Present, st.Expected)
		}
		if faults {
			r.joined, r.healed = c.faults(ctx, t)
		}
	})
	r.took = time.Since(began)
	return r
}

// faults adds a node, and then partitions the cluster into halves for 20 s. It returns how long the
// mesh took to become complete after each event.
func (c *cluster) faults(ctx context.Context, t *testing.T) (joined, healed time.Duration) {
	began := time.Now()
	if err := c.start(); err != nil {
		t.Fatal(err)
	}
	joined, err := c.linked(ctx, began)
	if err != nil {
		t.Fatal(err)
	}
	for i := range c.nodes {
		for j := range c.nodes {
			if i%2 != j%2 {
				c.net.Block(addr(i+1), addr(j+1))
			}
		}
	}
	time.Sleep(20 * time.Second)
	if c.nodes[0].Mesh().Complete {
		t.Error("mesh is reported as complete during the partition")
	}
	c.net.HealAll()
	healed, err = c.linked(ctx, time.Now())
	if err != nil {
		t.Fatal(err)
	}
	return joined, healed
}

// putAllocs returns the average number of allocations, across all nodes, to replicate one put.
func (c *cluster) putAllocs(t *testing.T) float64 {
	const puts = 20
	synctest.Wait()
	var a, b runtime.MemStats
	runtime.ReadMemStats(&a)
	for i := range puts {
		if err := c.put(t.Context(), fmt.Sprint("key", i), 100); err != nil {
			t.Fatal(err)
		}
		synctest.Wait()
	}
	runtime.ReadMemStats(&b)
	return float64(b.Mallocs-a.Mallocs) / puts
}

var clusters = flag.String("clusters", "", `print the counts of these clusters, such as "invalidate 300"; "faultless" omits the faults`)

// A node's costs grow at most linearly with the number of peers. The test compares the cost per added
// peer from 50 to 100 nodes with that from 10 to 50 nodes. The ratio is 1 for a linear cost and 2.5
// for a quadratic cost.
func TestScale(t *testing.T) {
	if *clusters != "" {
		printCounts(t, strings.Fields(*clusters))
		return
	}
	lab.Heavy(t)
	var at []counts
	for _, n := range []int{10, 50, 100} {
		at = append(at, count(t, replicate, n, false))
	}
	for _, m := range []struct {
		what string
		of   func(counts) float64
		most float64
	}{
		{"goroutines", func(c counts) float64 { return c.goroutines }, 1.1},
		{"frames a second at rest", func(c counts) float64 { return c.frames }, 1.2},
		{"bytes a second at rest", func(c counts) float64 { return c.bytes }, 1.2},
		{"bytes allocated a second at rest", func(c counts) float64 { return c.made0 }, 1.5},
		{"memory", func(c counts) float64 { return c.memory }, 1.5},
		{"allocations of a put", func(c counts) float64 { return c.allocs * float64(c.nodes-1) }, 1.2},
	} {
		few := (m.of(at[1]) - m.of(at[0])) / 40
		many := (m.of(at[2]) - m.of(at[1])) / 50
		t.Logf("%-32s %12.1f %12.1f %12.1f: %10.1f per peer, then %10.1f (%.2f, at most %.1f)",
			m.what, m.of(at[0]), m.of(at[1]), m.of(at[2]), few, many, many/few, m.most)
		if many > few*m.most {
			t.Errorf("%s of a node: %.1f of 10, %.1f of 50, %.1f of 100 nodes: worse than linear", m.what, m.of(at[0]), m.of(at[1]), m.of(at[2]))
		}
	}
	for _, c := range at {
		if c.made > 1.05 {
			t.Errorf("%d nodes made %.2f times as many links as they kept", c.nodes, c.made)
		}
	}
}

func printCounts(t *testing.T, what []string) {
	mode, faults := replicate, true
	harness.PrintHead("mode", "nodes", "formed", "links made / kept", "KiB read until at rest", "at rest: frames/s", "bytes/s", "KiB allocated/s",
		"goroutines", "MiB", "allocations per put and peer", "join", "heal", "took")
	for _, f := range what {
		n, err := strconv.Atoi(f)
		switch {
		case f == "faultless":
			faults = false
			continue
		case err != nil:
			mode = f
			continue
		}
		c := count(t, mode, n, faults)
		harness.PrintRow(mode, f, harness.Time(c.formed), harness.Fixed(c.made, 2), harness.Fixed(c.told/1024, 1), harness.Fixed(c.frames, 1),
			harness.Fixed(c.bytes, 0), harness.Fixed(c.made0/1024, 1), harness.Fixed(c.goroutines, 1), harness.Fixed(c.memory/(1<<20), 2),
			harness.Fixed(c.allocs, 2), harness.Time(c.joined), harness.Time(c.healed), harness.Time(c.took))
	}
}
