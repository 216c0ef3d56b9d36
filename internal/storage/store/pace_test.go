// SPDX-License-Identifier: Apache-2.0

package store

import "testing"

func TestPacerIsCalledFromHalfOfTheLimit(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	calls := map[bool]int{}
	b.SetPacer(func(pinned bool) { calls[pinned]++ }, nil)
	b.SetLimit(1 << 30)
	expect := func(what string, step func(), plain, pinned int) {
		clear(calls)
		for range paceEvery / writeWeight {
			step()
		}
		if calls[false] != plain || calls[true] != pinned {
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
	braked := 0
	b.SetBrake(func() { braked++ })
	expect("under the lock of a shard", b.Brake, 0, 0)
	if braked != 1 {
		t.Errorf("the brake is called %d times", braked)
	}
}
