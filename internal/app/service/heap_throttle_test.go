// SPDX-License-Identifier: Apache-2.0

package service

import (
	"runtime/metrics"
	"testing"
	"testing/synctest"
	"time"
)

func TestThrottle(t *testing.T) {
	var b throttle
	p := &heapPlan{usual: 640 * mib, ceiling: 1000 * mib}
	for i, step := range []struct {
		collections, allocated, inUse, soft int64 // sizes in MiB
		tiedUp                              bool
		want                                time.Duration
	}{
		{1, 5000, 640, 640, false, 0},
		{1, 5100, 640, 640, false, 0},
		{1, 5101, 641, 640, false, longThrottle},
		{1, 5101, 800, 900, false, 0},
		{1, 5101, 1001, 1010, false, longThrottle},
		{1, 5151, 600, 640, false, longThrottle},
		{2, 5300, 700, 640, false, 0},
		{2, 5302, 700, 640, false, 0},
		{2, 5303, 700, 640, false, longThrottle},
		{3, 5400, 650, 700, true, shortThrottle},
		{3, 5400, 620, 700, true, 0},
	} {
		h := heapState{collections: step.collections, allocated: step.allocated * mib, mapped: step.inUse * mib, soft: step.soft * mib, goal: 150 * mib}
		if got := b.longestWait(h, p, step.tiedUp); got != step.want {
			t.Errorf("step %d: longestWait = %v, want %v", i, got, step.want)
		}
	}
}

// A large allocation can skip its forced garbage collection only if the last one was recent, little was allocated
// since, and the heap stays within its limits.
func TestRecentCollectionSuffices(t *testing.T) {
	const mib = 1 << 20
	const size = 1 << 40 // longer than any run of free pages in this process
	p := &heapPlan{usual: size, ceiling: 2 * size, mappable: 3 * size}
	collected := &forcedCollection{at: time.Unix(100, 0), allocated: 500 * mib}
	for _, c := range []struct {
		name      string
		collected *forcedCollection
		heap      heapState
		age       time.Duration
		want      bool
	}{
		{"the next check of a transaction", collected, heapState{mapped: mib, resident: mib, allocated: 502 * mib}, time.Millisecond, true},
		{"no collection yet", nil, heapState{mapped: mib, resident: mib}, 0, false},
		{"an old collection", collected, heapState{mapped: mib, resident: mib, allocated: 502 * mib}, time.Second, false},
		{"enough new garbage for a run", collected, heapState{mapped: mib, resident: mib, allocated: 500*mib + size}, 0, false},
		{"too many resident pages", collected, heapState{mapped: size + mib, free: size, resident: size + mib, allocated: 502 * mib}, 0, false},
		{"too little left to map", collected, heapState{mapped: 2 * size, free: 2*size - mib, resident: mib, allocated: 502 * mib}, 0, false},
	} {
		if got := c.collected.suffices(p, c.heap, size, collected.at.Add(c.age)); got != c.want {
			t.Errorf("%s: got %v, want %v", c.name, got, c.want)
		}
	}
}

// A replica checks its free memory after each MiB of a large transaction, and reads no heartbeats meanwhile. Under a
// ulimit, repeated checks must therefore force only one garbage collection.
func TestRepeatedChecksShareACollection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const size = 1 << 40 // longer than any run of free pages in this process
		k := new(heapKeeper)
		k.plan.Store(&heapPlan{usual: size, ceiling: 2 * size, mappable: 3 * size})
		forced := func() uint64 {
			sample := []metrics.Sample{{Name: "/gc/cycles/forced:gc-cycles"}}
			metrics.Read(sample)
			return sample[0].Value.Uint64()
		}
		before := forced()
		for i := range int64(20) {
			if !k.makeSpace(size+i<<20, 0) {
				t.Fatalf("check %d has failed", i)
			}
		}
		if n := forced() - before; n != 1 {
			t.Errorf("20 checks have forced %d collections, want 1", n)
		}
	})
}
