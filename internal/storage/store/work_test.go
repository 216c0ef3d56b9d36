// SPDX-License-Identifier: Apache-2.0

package store

import (
	"fmt"
	"testing"

	"lateral/cache"
)

const workLimit = 4 << 20

// fullBudget has keys up to its limit, of which so many percent have a TTL.
func fullBudget(t *testing.T, now *int64, percent int) (*Budget, *fixture) {
	b := NewBudget(func() int64 { return *now })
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

func TestReservationEvictsWhatItNeedsInSteps(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 100)
	const growth, buffers = 1 << 20, 1 << 20
	if !b.Reserve(1, Work{Buffers: buffers, Growth: growth}) {
		t.Fatal("refused")
	}
	before := b.Used()
	if !b.Admit() || before-b.Used() > 2*maxMargin {
		t.Errorf("a small write has evicted %d bytes for it", before-b.Used())
	}
	for b.Clear(t.Context()) {
	}
	const standing, margin = workLimit / standingPart, workLimit / standingPart
	want := int64(growth + buffers - standing + margin)
	if free := b.Unused(); free < want || free > want+maxMargin {
		t.Errorf("%d bytes are free, want %d", free, want)
	}
}

func TestReservationSparesTheFewKeysWithATTL(t *testing.T) {
	now := int64(base)
	b, g := fullBudget(t, &now, 3)
	keys := g.Len()
	if b.Reserve(1, Work{Buffers: workLimit / 4}) {
		t.Error("more is granted than there is")
	}
	if !b.Reserve(1, Work{Buffers: workLimit / utmostPart}) {
		t.Error("the memory that holds no data is refused")
	}
	if b.Clear(t.Context()) || g.Len() != keys {
		t.Errorf("%d keys are evicted", keys-g.Len())
	}
}

func TestKnownWorkMayEvictWhatAGuessSpares(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 30)
	const work = workLimit / 3
	b.Reserve(1, Work{Results: workLimit / 4})
	if next := b.NextClaim(1, 1); next >= work {
		t.Errorf("a guess takes %d bytes", next)
	}
	if !b.Reserve(1, Work{Buffers: work}) {
		t.Fatal("refused")
	}
	for b.Clear(t.Context()) {
	}
	if free, want := b.Unused(), int64(work-workLimit/standingPart); free < want {
		t.Errorf("%d bytes are free, want %d", free, want)
	}
}

func TestReservationsAddUpAndExpire(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 100)
	half := Work{Results: b.MostWork()/2 + 1}
	if !b.Reserve(1, half) || b.Reserve(2, half) {
		t.Fatal("the first must be granted, and the second not")
	}
	now += reservationLife + 1
	b.Review()
	if b.Reserved() != 0 || !b.Reserve(2, half) {
		t.Errorf("%d bytes stay reserved for a host that has died", b.Reserved())
	}
}

func TestWriteEvictsOneStepWithinTheSlack(t *testing.T) {
	const limit = 64 * 4 * limitStep
	b := NewBudget(func() int64 { return base })
	g := open(t, Config{MaxObjects: -1, Budget: b})
	g.putMany("page", limit/8000, 8000, forAnHour)
	b.SetLimit(limit)
	b.Add(3 * limitStep)
	before := b.Used()
	if !b.Admit() || before-b.Used() > 2*limitStep {
		t.Errorf("one write has evicted %d bytes", before-b.Used())
	}
	b.Review()
	if b.Used() > limit {
		t.Errorf("%d bytes are left above the limit", b.Used()-limit)
	}
}

func TestOnlyItsOwnerClaimsAReservation(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 100)
	before, results := b.WorkRoom(2, 0), b.MostWork()
	if !b.Reserve(1, Work{Results: results}) {
		t.Fatal("refused")
	}
	for b.Clear(t.Context()) {
	}
	if own, other := b.WorkRoom(1, 0), b.WorkRoom(2, 0); own < results || other > before+maxMargin {
		t.Errorf("of %d bytes its owner may claim %d, and another %d in place of %d", results, own, other, before)
	}
}

func TestConcurrentCommandsShareTheirRoom(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 100)
	const commands = 8
	alone, together := b.WorkRoom(1, 0), int64(0)
	for owner := range uint64(commands) {
		together += b.WorkRoom(owner, b.BeginClaims())
	}
	for range commands {
		b.EndClaims()
	}
	if later := b.WorkRoom(1, b.BeginClaims()); together > 2*alone || later != alone {
		t.Errorf("one may claim %d bytes, all of them %d, and a later one %d", alone, together, later)
	}
}

func TestTransactionGainsNoRoomByItsRemovals(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 100)
	before := b.WorkRoom(1, 0)
	const removed = workLimit / 2
	b.Freeze()
	b.Add(-removed)
	if room := b.WorkRoom(1, 0); room != before || b.Withheld() != removed {
		t.Errorf("it may claim %d bytes in place of %d, and %d are withheld", room, before, b.Withheld())
	}
	b.Thaw()
	if room := b.WorkRoom(1, 0); room <= before || b.Withheld() != 0 {
		t.Errorf("afterwards a command may claim %d bytes, and %d are withheld", room, b.Withheld())
	}
}

func TestLargeClaimGrowsByAPartOfTheKeys(t *testing.T) {
	now := int64(base)
	b, _ := fullBudget(t, &now, 100)
	for claimed, want := range map[int64]int64{workLimit / 16: workLimit / 8, workLimit / 4: workLimit / 8 * 3} {
		b.Reserve(1, Work{Results: claimed})
		if next := b.NextClaim(1, claimed+1); next != want {
			t.Errorf("after %d bytes it claims %d, want %d", claimed, next, want)
		}
	}
}
