// SPDX-License-Identifier: Apache-2.0

package store

import "testing"

// A testHeap has a fixed amount of free memory, and counts the calls to Throttle by step.
type testHeap struct {
	room      int64
	throttled [PinnedStep + 1]int
}

func (h *testHeap) Throttle(_ int64, by Step) { h.throttled[by]++ }
func (h *testHeap) Fits(size int64) bool      { return size <= h.room }

func TestThrottleIsCalledFromHalfOfTheLimit(t *testing.T) {
	b, heap := NewBudget(func() int64 { return base }), new(testHeap)
	b.SetHeap(heap)
	calls := heap.throttled[:]
	b.SetLimit(1 << 30)
	expect := func(what string, step func(), plain, pinned int) {
		clear(calls)
		for range paceEvery / writeWeight {
			step()
		}
		if calls[FreeStep] != plain || calls[PinnedStep] != pinned {
			t.Errorf("%s: Throttle calls by step = %v, want %d for FreeStep and %d for PinnedStep", what, calls, plain, pinned)
		}
	}
	write := open(t, Config{MaxObjects: -1, Budget: b}).Evict
	expect("empty", write, 0, 0)
	b.Add(600 << 20)
	expect("half full", write, 1, 0)
	b.Pin()
	expect("writes during a pin", write, 0, pinnedWeight/writeWeight)
	expect("the pass itself", b.Pace, 1, 0)
	b.Unpin()
	expect("after it", write, 1, 0)
	expect("under the lock of a shard", b.Throttle, 0, 0)
	if throttled := calls[LockedStep]; throttled != 1 {
		t.Errorf("Throttle calls with LockedStep = %d, want 1", throttled)
	}
}
