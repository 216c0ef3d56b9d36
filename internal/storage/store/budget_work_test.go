// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"testing"

	"lateral/cache"
)

const workLimit = 4 << 20

// fullBudget has keys up to its limit, of which so many percent have a TTL.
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
		t.Errorf("one write has evicted %d bytes", before-b.Used())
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
		t.Error("the claims that fit together must be granted, and the other not")
	}
	b.Release(60)
	if !b.Reserve(50) {
		t.Error("a claim that was released still counts")
	}
}

func TestCanStoreWhatEvictionsMakeRoomFor(t *testing.T) {
	for percent, most := range map[int]int64{0: minSyncHeadroom, 50: workLimit / 2, 100: workLimit} {
		b, g := fullBudget(t, percent)
		if !b.CanStore(most/10*9) || b.CanStore(most/10*11) {
			t.Errorf("with %d %% of TTLs the bound is not near %d", percent, most)
		}
		g.lockAll()
		if !b.CanStore(most / 10 * 9) {
			t.Errorf("with %d %% of TTLs a caller that has locked the shards gets another answer", percent)
		}
		g.unlockAll()
	}
}

func TestTransactionGainsNoRoomByItsRemovals(t *testing.T) {
	b, _ := fullBudget(t, 100)
	before := b.WorkMemory()
	const removed = workLimit / 2
	b.Freeze()
	b.Add(-removed)
	if room := b.WorkMemory(); room != before || b.Withheld() != removed {
		t.Errorf("it may claim %d bytes in place of %d, and %d are withheld", room, before, b.Withheld())
	}
	b.Thaw()
	if room := b.WorkMemory(); room <= before || b.Withheld() != 0 {
		t.Errorf("afterwards a command may claim %d bytes, and %d are withheld", room, b.Withheld())
	}
}
