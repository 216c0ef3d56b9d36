// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"testing"

	"lateral/internal/base/cache"
)

const workLimit = 4 << 20

// fullBudget returns a budget and a table that nearly fills it. The given percentage of the keys have
// a TTL.
func fullBudget(t *testing.T, percent int) (*Budget, *fixture) {
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{MaxObjects: -1, Budget: b})
	b.SetLimit(workLimit)
	for i := 0; b.Used() < workLimit-20_000; i++ {
		var attr *cache.Attributes
		if i%100 < percent {
			attr = forAnHour
		}
		g.putMany(fmt.Sprint(i, ":"), 1, 1000, attr)
	}
	return b, g
}

func TestWriteEvictsOneStepWithinTheSlack(t *testing.T) {
	const limit = 64 * 4 * evictionStep
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{MaxObjects: -1, Budget: b})
	g.putMany("page", limit/8000, 8000, forAnHour)
	b.SetLimit(limit)
	b.Add(3 * evictionStep)
	before := b.Used()
	if !b.Admit() || before-b.Used() > 2*evictionStep {
		t.Errorf("one write evicted %d bytes, want it admitted after at most %d", before-b.Used(), 2*evictionStep)
	}
	b.Reconcile()
	if b.Used() > limit {
		t.Errorf("%d bytes are left above the limit", b.Used()-limit)
	}
}

func TestClaimsAddUp(t *testing.T) {
	b := NewBudget(func() int64 { return base })
	b.SetHeap(&testHeap{room: 100})
	if !b.Reserve(60) || b.Reserve(50) || !b.Reserve(40) {
		t.Error("with 100 bytes free, want Reserve to grant 60, refuse 50 and grant 40")
	}
	b.Release(60)
	if !b.Reserve(50) {
		t.Error("a claim that was released still counts")
	}
}

func TestCanStoreWhatEvictionsFreeMemoryFor(t *testing.T) {
	for percent, most := range map[int]int64{0: minSyncHeadroom, 50: workLimit / 2, 100: workLimit} {
		b, g := fullBudget(t, percent)
		if !b.CanStore(most/10*9) || b.CanStore(most/10*11) {
			t.Errorf("with TTLs on %d%% of keys, CanStore's limit is not within 10%% of %d", percent, most)
		}
		g.lockAll()
		if !b.CanStore(most / 10 * 9) {
			t.Errorf("with TTLs on %d%% of keys, CanStore = false while the shards are locked, want true", percent)
		}
		g.unlockAll()
	}
}

func TestTransactionGainsNoMemoryByItsRemovals(t *testing.T) {
	b, _ := fullBudget(t, 100)
	before := b.WorkMemory()
	const removed = workLimit / 2
	b.Freeze()
	b.Add(-removed)
	if room := b.WorkMemory(); room != before || b.Withheld() != removed {
		t.Errorf("while frozen: WorkMemory = %d, want %d; Withheld = %d, want %d", room, before, b.Withheld(), removed)
	}
	b.Thaw()
	if room := b.WorkMemory(); room <= before || b.Withheld() != 0 {
		t.Errorf("after Thaw: WorkMemory = %d, Withheld = %d; want more than %d, and 0", room, b.Withheld(), before)
	}
}
