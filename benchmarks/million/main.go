// SPDX-License-Identifier: Apache-2.0

//go:build unix

// Command million measures one node that holds millions of elements: memory for
// each, the garbage collector's share of the CPU, what it does to gets while two goroutines read and
// one writes, and how long the node takes to leave its memory to the disk tier and to
// have it back in a new process.
//
//	go run ./benchmarks/million -parts gc -regions lru,replicated
//	go run ./benchmarks/million -elements 1000000
//	go run ./benchmarks/million                     ten million: 3 GB of memory and as much disk
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"log"
	"os"
	"os/exec"
	"path/filepath"
	"runtime/pprof"
	"strings"
	"time"

	"lateral"
	"lateral/benchmarks/internal/meter"
	"lateral/benchmarks/internal/solo"
)

var (
	elements = flag.Int("elements", 10_000_000, "elements of the region")
	size     = flag.Int("size", 100, "bytes of a value")
	watch    = flag.Duration("watch", 10*time.Second, "how long gets are timed, in each of three ways")
	dir      = flag.String("dir", "", "where the disk tier is to be; empty: a temporary directory")
	prof     = flag.String("memprofile", "", "write a profile of the full region's memory")
	parts    = flag.String("parts", "gc gets disk", "gc: memory and the collector's share of the CPU; gets: their latency; disk: shutdown and restart")
	kinds    = flag.String("regions", "lru", "for gc and gets, some of lru, tinylfu, replicated")
	cycles   = flag.Int("cycles", 2, "collections over which the collector's share is measured")
	step     = flag.String("step", "", "internal: gc, gets, fill or restart")
)

func main() {
	flag.Parse()
	log.SetFlags(0)
	switch *step {
	case "":
		if err := run(); err != nil {
			log.Fatal(err)
		}
	case "gc":
		collector()
	case "gets":
		fill(false)
	case "fill":
		fill(true)
	case "restart":
		restart()
	default:
		log.Fatalf("-parts: %q is not one of gc, gets, disk", *step)
	}
}

// run starts a fresh process for each step, so that none inherits a heap.
func run() error {
	if *elements < 1 || *cycles < 1 {
		return errors.New("-elements and -cycles must be positive")
	}
	fmt.Println(meter.Header())
	if *dir == "" {
		d, err := os.MkdirTemp("", "million")
		if err != nil {
			return err
		}
		defer os.RemoveAll(d)
		*dir = d
	}
	for _, s := range words(strings.ReplaceAll(*parts, "disk", "fill restart")) {
		regions := words(*kinds)
		switch s {
		case "gc":
			fmt.Print("\n", collectorHeader())
		case "fill", "restart":
			regions = []string{"lru"}
		}
		for _, kind := range regions {
			cmd := exec.Command(os.Args[0], "-step", s, "-regions", kind, "-dir", *dir, "-elements", fmt.Sprint(*elements), "-size", fmt.Sprint(*size),
				"-cycles", fmt.Sprint(*cycles), "-watch", watch.String(), "-memprofile", *prof)
			cmd.Stdout, cmd.Stderr = os.Stdout, os.Stderr
			if err := cmd.Run(); err != nil {
				return fmt.Errorf("%s: %w", s, err)
			}
		}
		fmt.Println()
	}
	return nil
}

func words(list string) []string { return strings.Fields(strings.ReplaceAll(list, ",", " ")) }

// open makes a region with room for all elements in memory and, if wanted, on disk.
func open(disk bool) (*lateral.Node, *lateral.Region[string]) {
	extra := ""
	if disk {
		extra = fmt.Sprintf(`jcs.region.%s=DC
jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory
jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes
jcs.auxiliary.DC.attributes.DiskPath=%s
jcs.auxiliary.DC.attributes.MaxKeySize=%d
jcs.auxiliary.DC.attributes.MaxPurgatorySize=1000000
jcs.auxiliary.DC.attributes.MaxDiskBytes=%d
jcs.auxiliary.DC.attributes.ShutdownSpoolTimeLimit=3600
`, solo.Region, *dir, 2**elements, int64(*elements)*int64(*size+200))
	}
	n, r, err := solo.Open(*kinds, *elements+1000, extra)
	if err != nil {
		log.Fatal(err)
	}
	return n, r
}

// key is "key:" and eight digits or more: 12 bytes.
func key(i int) string { return fmt.Sprintf("key:%08d", i) }

func fill(disk bool) {
	before := meter.LiveHeap()
	n, r := open(disk)
	value, began := strings.Repeat("v", *size), time.Now()
	for i := range *elements {
		if err := r.Put(context.Background(), key(i), value); err != nil {
			log.Fatal(err)
		}
	}
	took := time.Since(began)
	fmt.Printf("fill: %d elements of %d bytes in %v, %.0f per second\n", *elements, *size, took.Round(time.Millisecond), float64(*elements)/took.Seconds())
	began = time.Now()
	used := meter.LiveHeap() - before
	mark := time.Since(began)
	each := float64(used) / float64(*elements)
	fmt.Printf("memory: %.2f GiB of heap, %.1f bytes for each element, %.1f of them beside key and value; resident %.2f GiB; two full collections took %v\n",
		float64(used)/(1<<30), each, each-float64(*size+len(key(0))), resident(), mark.Round(time.Millisecond))
	if !disk {
		profile()
		latencies(r, value)
		return // the process ends with it
	}
	began = time.Now()
	if err := n.Close(); err != nil {
		log.Fatal(err)
	}
	fmt.Printf("end: all of it is on disk after %v, in files of %.2f GiB\n", time.Since(began).Round(time.Millisecond), float64(onDisk())/(1<<30))
}

func restart() {
	before := meter.LiveHeap()
	began := time.Now()
	n, r := open(true)
	opened := time.Since(began)
	live := func() int {
		for _, st := range n.Status().Regions {
			if st.Region == solo.Region {
				return st.Elements
			}
		}
		return 0
	}
	have := live()
	fmt.Printf("restart: opened after %v with %d elements in memory, %.0f per second\n", opened.Round(time.Millisecond), have, float64(have)/opened.Seconds())
	found := 0
	for i := 0; i < *elements; i += max(*elements/10_000, 1) {
		if _, ok, err := r.Get(context.Background(), key(i)); err == nil && ok {
			found++
		}
	}
	fmt.Printf("restart: %d of 10,000 keys asked for are there; heap %.2f GiB, resident %.2f GiB\n", found, float64(meter.LiveHeap()-before)/(1<<30), resident())
}

// resident is in GiB.
func resident() float64 { return float64(meter.Resident(os.Getpid())) / (1 << 30) }

func onDisk() (n int64) {
	filepath.Walk(*dir, func(_ string, i os.FileInfo, err error) error {
		if err == nil && i.Mode().IsRegular() {
			n += i.Size()
		}
		return nil
	})
	return n
}

func profile() {
	if *prof == "" {
		return
	}
	f, err := os.Create(*prof)
	if err != nil {
		log.Fatal(err)
	}
	defer f.Close()
	if err := pprof.WriteHeapProfile(f); err != nil {
		log.Fatal(err)
	}
}
