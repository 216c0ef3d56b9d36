// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
)

func TestGroupWithoutWritesJoinsTheOtherGroup(t *testing.T) {
	for seed := range uint64(12) {
		w := newWorld(seed, 5, 2)
		w.unlinked, w.bareReads = true, true
		w.isolate(0, 1)
		w.startAll()
		w.run(3 * time.Second)
		w.expect(t, 0, opRead, 0)
		w.expect(t, 4, opRead, 0)
		writer, want := []int{0, 4, -1}[seed%3], uint64(0)
		if writer >= 0 {
			want++
			w.expect(t, writer, opIncr, want)
		}
		w.isolate()
		w.run(3 * time.Second)
		for slot, p := range w.procs {
			w.expect(t, slot, opRead, want)
			if p.group != w.procs[0].group {
				t.Fatalf("seed %d: two groups remain", seed)
			}
		}
	}
}

func TestEntryThatCannotBeAppliedLeavesARecovery(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	if _, err := w.do(0, opPoison); !errors.Is(err, cache.ErrInDoubt) {
		t.Fatal(err)
	}
	w.run(time.Minute)
	var chosen *process
	for _, p := range w.procs {
		if p.failure != nil && !strings.Contains(p.unready(), "cannot be applied") {
			t.Errorf("slot %d has failed and says %q, want a report that an entry cannot be applied", p.slot, p.unready())
		}
		if _, err := p.recoverable(); err == nil {
			chosen = p
		}
	}
	if chosen == nil {
		t.Fatal("no member can be recovered")
	}
	chosen.recover()
	w.run(time.Second)
	for slot := range w.procs {
		w.expect(t, slot, opRead, 1)
	}
}

func TestFailedMemberIsResynced(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	p := w.follower(1)
	p.fail(errors.New("unknown effect"))
	w.run(time.Second)
	w.expect(t, w.leader().slot, opIncr, 2)
	if p.unready() == "" {
		t.Error("the failed member reports that it is ready")
	}
	w.until(time.Minute, func() bool { return p.unready() == "" })
	w.expect(t, p.slot, opIncr, 3)
}

func TestRequestThatStalledTheLeaderIsNotRepeated(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	l, p := w.leader(), w.follower(1)
	l.paused = time.Hour
	errs := map[uint64]error{}
	for _, op := range []uint64{opSlow, opIncr} {
		w.submit(p, input{op: op}, func(_ uint64, err error) { errs[op] = err })
	}
	w.run(2 * tickInterval)
	for _, busy := range l.busyMessages() {
		w.send(l, addrOf(busy.to), &busy)
	}
	w.run(2 * time.Second)
	if len(errs) != 2 || !errors.Is(errs[opSlow], errLeaderLost) || errs[opIncr] != nil {
		t.Errorf("errors by operation = %v, want errLeaderLost for opSlow and nil for opIncr", errs)
	}
}

func TestProcessesStartOneAfterTheOther(t *testing.T) {
	w := newWorld(1, 5, 0)
	for range 2 { // the second time they wait for all former members
		clear(w.procs)
		for slot := range w.procs {
			w.start(slot)
			if !w.until(6*time.Second, func() bool { return w.procs[slot].unready() == "" }) {
				t.Fatalf("slot %d is not ready: %s", slot, w.procs[slot].unready())
			}
		}
		w.expect(t, 0, opIncr, 1)
		w.run(time.Second)
	}
}

func TestMemberWithoutAMajorityIsReadyAndRefuses(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	p := w.follower(1)
	w.isolate(p.slot)
	if w.until(10*time.Second, func() bool { return p.unready() != "" }) {
		t.Errorf("the isolated member became unready: %s", p.unready())
	}
	w.refuses(t, p.slot, "1 of 3 voters")
}
