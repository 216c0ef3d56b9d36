// SPDX-License-Identifier: Apache-2.0

//go:build linux

package main

import (
	"errors"
	"flag"
	"fmt"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"lateral"
	"lateral/benchmarks/internal/harness"
	"lateral/internal/base/cache"
	"lateral/internal/testutil/memnet"
)

// A joinJob measures what it takes to bring the replicas of a large region together, and fails unless they are equal in
// the end. Part fill is a process that joins with empty memory. Part sync is two replicas that differ in a few elements.
type joinJob struct {
	parts          []string
	elements, size int
}

func (j *joinJob) Flags(flags *flag.FlagSet) {
	harness.Choice(flags, &j.parts, "parts", []string{"fill", "sync"}, "what is measured")
	harness.Count(flags, &j.elements, "elements", 1_000_000, "elements of the region")
	harness.Count(flags, &j.size, "size", 100, "bytes of a value")
}

func (j *joinJob) Measure(r *harness.Run) error {
	harness.PrintMachine()
	if slices.Contains(j.parts, "fill") {
		if err := j.fill(r); err != nil {
			return err
		}
	}
	if !slices.Contains(j.parts, "sync") {
		return nil
	}
	harness.PrintHead(fmt.Sprint("of ", j.elements, " elements differ"), "bytes of syncs", "beyond the values", "elements sent")
	for _, differing := range []int{0, 1, 100, 2000, 100_000} {
		if differing > j.elements {
			break
		}
		if err := j.sync(differing); err != nil {
			return err
		}
	}
	return nil
}

func shortKey(i int) string { return fmt.Sprint("key", i) }

// A filling is the answer to the question "filled".
type filling struct{ held, in, bytesIn, out, bytesOut int64 }

func askFilled(d *harness.Driver) (filling, error) {
	n, err := d.Ask(10*ordinary, "filled")
	if err != nil {
		return filling{}, err
	}
	return filling{n[0], n[1], n[2], n[3], n[4]}, nil
}

// startFilled returns when a new peer is ready.
func startFilled(r *harness.Run, service string) (*harness.Driver, filling, error) {
	d, err := startPeer(r, service, multicast())
	if err == nil {
		err = d.Ready()
	}
	if err != nil {
		return nil, filling{}, err
	}
	got, err := askFilled(d)
	return d, got, err
}

// fill has this process fill a second one. Both then fill a third, while this one is written to.
func (j *joinJob) fill(r *harness.Run) error {
	first, err := openReady(multicast())
	if err != nil {
		return err
	}
	defer first.Close()
	value := strings.Repeat("v", j.size)
	if err := first.putMany(j.elements, shortKey, value); err != nil {
		return err
	}
	second, _, err := startFilled(r, "second")
	if err != nil {
		return err
	}
	defer second.Kill()

	var puts int
	var slowest time.Duration
	var writer errgroup.Group
	var filled atomic.Bool
	writer.Go(func() error {
		for tick := time.Tick(time.Millisecond); !filled.Load(); puts++ {
			<-tick
			at := time.Now()
			if err := first.region.Put(background, shortKey(puts), value); err != nil {
				return err
			}
			slowest = max(slowest, time.Since(at))
		}
		return nil
	})
	began := time.Now()
	third, got, err := startFilled(r, "third")
	took := time.Since(began)
	filled.Store(true)
	if err := errors.Join(err, writer.Wait()); err != nil {
		return err
	}
	defer third.Kill()
	gave, err := askFilled(second)
	if err != nil {
		return err
	}
	harness.PrintHead("measure", "result")
	harness.PrintRow(fmt.Sprintf("start until ready with %d elements of %d bytes from two peers", got.held, j.size), harness.Time(took))
	harness.PrintRow("received / sent", fmt.Sprintf("%d elements in %.0f MB / %d bytes", got.in, float64(got.bytesIn)/1e6, got.bytesOut))
	harness.PrintRow("elements that the second peer gave", fmt.Sprint(gave.out))
	harness.PrintRow("puts meanwhile / the slowest", fmt.Sprint(puts, " / ", harness.Time(slowest)))
	return first.checkEqual(second, third)
}

// sync gives two nodes the same elements while their network, which is in memory, is cut. Of those that differ, each
// node has one half newer. Then it heals the network, and waits until the nodes are equal.
func (j *joinJob) sync(differing int) (err error) {
	network := memnet.New()
	network.Partition(addr(1), addr(2))
	var nodes [2]node
	for i := range nodes {
		c := lateral.Config{Service: fmt.Sprint("s", i), Host: fmt.Sprint("h", i), Network: network.Host(addr(i + 1)).Edge()}
		nodes[i], err = openNode(c, multicast().String())
		if err != nil {
			return err
		}
		defer nodes[i].Close()
	}
	now, value := uint64(time.Now().UnixMilli()), cache.Value{Bytes: strings.Repeat("v", j.size)}
	for i := range j.elements {
		for k, n := range nodes {
			stamp := cache.Stamp{Time: now<<16 - uint64(2*j.elements-i), Node: 7}
			if i < differing && i%2 == k {
				stamp.Time += uint64(j.elements)
			}
			if _, err := n.Do(background, cache.Command{Op: cache.Put, Origin: cache.FromSync, Region: regionName, Key: shortKey(i), Value: value, Stamp: stamp}); err != nil {
				return err
			}
		}
	}
	network.HealAll()
	equal := func() bool { return nodes[0].regionStatus().Digest == nodes[1].regionStatus().Digest }
	if err := errors.Join(nodes[0].await(2), harness.Group{}.Await("the sync", ordinary, equal)); err != nil {
		return err
	}
	time.Sleep(100 * time.Millisecond) // until the second of the two has asked, too
	a, b := nodes[0].regionStatus().Stats, nodes[1].regionStatus().Stats
	sent := int(a.SyncBytesOut + b.SyncBytesOut)
	harness.PrintRow(fmt.Sprint(differing), fmt.Sprint(sent), fmt.Sprint(sent-differing*j.size), fmt.Sprint(a.SyncOut+b.SyncOut))
	return nil
}
