// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"runtime/pprof"
	"strings"
	"time"

	"lateral/benchmarks/internal/harness"
)

// A millionJob measures one node that holds millions of elements. Ten million take 3 GB of memory and as much disk.
// Each step has a new process, so that none inherits a heap, and memory is counted from the start of the step.
type millionJob struct {
	elements, size, cycles int
	parts, kinds           []string
	watch                  time.Duration
	profile                string

	diskPath string
}

func (j *millionJob) Flags(flags *flag.FlagSet) {
	harness.Count(flags, &j.elements, "elements", 10_000_000, "elements of the region")
	harness.Count(flags, &j.size, "size", 100, "bytes of a value")
	harness.Count(flags, &j.cycles, "cycles", 2, "collections over which the collector's share is measured")
	harness.Choice(flags, &j.parts, "parts", []string{"gc", "gets", "disk"}, "memory and the collector's share, the latency of gets, shutdown and restart")
	j.kinds = []string{"lru"}
	harness.Choice(flags, &j.kinds, "regions", soloKinds, "the regions for gc and gets")
	flags.DurationVar(&j.watch, "watch", 10*time.Second, "how long gets are timed, in each of three ways")
	flags.StringVar(&j.profile, "memprofile", "", "a file for a profile of the full region's memory")
}

func (j *millionJob) Measure(r *harness.Run) error {
	if len(r.Step) > 0 {
		j.diskPath = filepath.Join(r.Dir, "disk")
		steps := map[string]func(setup) error{"gc": j.collector, "gets": j.gets, "save": j.save, "load": j.load}
		return steps[r.Step[0]](j.setup(r.Step[1]))
	}
	harness.PrintMachine()
	fmt.Printf("%d elements of %d + %d bytes\n", j.elements, len(paddedKey(0)), j.size)
	for _, part := range j.parts {
		steps := [][]string{{"save", "disk"}, {"load", "disk"}}
		if part != "disk" {
			steps = nil
			for _, kind := range j.kinds {
				steps = append(steps, []string{part, kind})
			}
		}
		for _, step := range steps {
			harness.PrintHead(strings.Join(step, ", "), "result")
			if err := r.Complete(step[0], r.Again(step...)); err != nil {
				return err
			}
		}
	}
	return nil
}

// setup has room for all elements. The kind "disk" is "lru" with a disk tier.
func (j *millionJob) setup(kind string) setup {
	if kind != "disk" {
		return solo(kind, j.elements+1000)
	}
	const attribute = "jcs.auxiliary.DC.attributes."
	s := solo("lru", j.elements+1000)
	s.more = append(s.more,
		"jcs.region.Bench=DC",
		"jcs.auxiliary.DC=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheFactory",
		"jcs.auxiliary.DC.attributes=org.apache.jcs.auxiliary.disk.indexed.IndexedDiskCacheAttributes",
		attribute+"DiskPath="+j.diskPath,
		fmt.Sprint(attribute, "MaxKeySize=", 2*j.elements),
		attribute+"MaxPurgatorySize=1000000",
		fmt.Sprint(attribute, "MaxDiskBytes=", j.elements*(j.size+200)),
		attribute+"ShutdownSpoolTimeLimit=3600")
	return s
}

// paddedKey is "key:" and eight digits or more: 12 bytes.
func paddedKey(i int) string { return fmt.Sprintf("key:%08d", i) }

func (j *millionJob) value() string { return strings.Repeat("v", j.size) }

func gib(bytes int64) string { return fmt.Sprintf("%.2f GiB", float64(bytes)/(1<<30)) }

// printMemory prints the growth of the heap since an earlier reading.
func (j *millionJob) printMemory(before int64) {
	used := harness.LiveHeap() - before
	each := float64(used) / float64(j.elements)
	harness.PrintRow("live heap / resident", gib(used)+" / "+gib(harness.Resident(os.Getpid())))
	harness.PrintRow("bytes for each element / beside key and value", fmt.Sprintf("%.1f / %.1f", each, each-float64(j.size+len(paddedKey(0)))))
}

func (j *millionJob) openFilled(s setup) (node, error) {
	before := harness.LiveHeap()
	n, err := openReady(s)
	if err != nil {
		return n, err
	}
	began := time.Now()
	if err := n.putMany(j.elements, paddedKey, j.value()); err != nil {
		return n, err
	}
	harness.PrintRow("filling", harness.Time(time.Since(began)))
	j.printMemory(before)
	return n, nil
}

func (j *millionJob) save(s setup) error {
	n, err := j.openFilled(s)
	if err != nil {
		return err
	}
	began := time.Now()
	if err := n.Close(); err != nil {
		return err
	}
	harness.PrintRow("saving to disk at shutdown", harness.Time(time.Since(began)))
	var size int64
	err = filepath.Walk(j.diskPath, func(_ string, info fs.FileInfo, err error) error {
		if err == nil && info.Mode().IsRegular() {
			size += info.Size()
		}
		return err
	})
	harness.PrintRow("files", gib(size))
	return err
}

func (j *millionJob) load(s setup) error {
	before, began := harness.LiveHeap(), time.Now()
	n, err := openReady(s)
	if err != nil {
		return err
	}
	harness.PrintRow("loading at start", fmt.Sprint(harness.Time(time.Since(began)), " for ", n.regionStatus().Elements, " elements"))
	asked, found := 0, 0
	for i := 0; i < j.elements; i += max(j.elements/10_000, 1) {
		_, ok, err := n.region.Get(background, paddedKey(i))
		if err != nil {
			return err
		}
		asked, found = asked+1, found+bit(ok)
	}
	harness.PrintRow("keys of a sample that are there", fmt.Sprint(found, " of ", asked))
	j.printMemory(before)
	runtime.KeepAlive(n)
	return nil
}

func (j *millionJob) writeProfile() error {
	if j.profile == "" {
		return nil
	}
	file, err := os.Create(j.profile)
	if err != nil {
		return err
	}
	return errors.Join(pprof.WriteHeapProfile(file), file.Close())
}
