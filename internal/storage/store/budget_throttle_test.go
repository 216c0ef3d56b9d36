// SPDX-License-Identifier: Apache-2.0

package store

import "testing"

// A testHeap has a fixed room, and counts the calls of its brake.
type testHeap struct {
	room   int64
	braked [PinnedStep + 1]int
}

func (h *testHeap) Throttle(_ int64, by Step) { h.braked[by]++ }
func (h *testHeap) Fits(size int64) bool      { return size <= h.room }

func TestThrottleIsCalledFromHalfOfTheLimit(t *testing.T) {
	b, heap := NewBudget(func() int64 { return base }), new(testHeap)
	b.SetHeap(heap)
	calls := heap.braked[:]
	b.SetLimit(1 << 30)
	expect := func(what string, step func(), plain, pinned int) {
		clear(calls)
		for range paceEvery / writeWeight {
			step()
		}
		if calls[FreeStep] != plain || calls[PinnedStep] != pinned {
			t.Errorf("%s: %v", what, calls)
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
	if braked := calls[LockedStep]; braked != 1 {
		t.Errorf("the brake is called %d times", braked)
	}
}
