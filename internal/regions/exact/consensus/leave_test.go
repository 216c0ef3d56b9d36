// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"strings"
	"testing"
	"time"

	"lateral/internal/base/cache"
	"lateral/internal/testutil/lab"
)

func (w *world) handsOver(t *testing.T, p *process) {
	t.Helper()
	if d := w.leave(p); !d.done || d.last || d.err != nil {
		t.Fatalf("slot %d leaves with %+v, want a successful handover", p.slot, *d)
	}
}

// follower returns the nth member after the leader.
func (w *world) follower(n int) *process { return w.procs[(w.leader().slot+n)%len(w.procs)] }

func TestOnlyCopyWaitsForItsSuccessor(t *testing.T) {
	w := slowSnapshotWorld(t, 1)
	w.start(1)
	began := w.now
	w.handsOver(t, w.procs[0])
	if took := w.now - began; took < 2*stallTicks*tickInterval {
		t.Errorf("the snapshot transfer took only %v, too short to exercise the stall timeout", took)
	}
	w.expect(t, 1, opIncr, 2)
}

func TestLeaverGivesUpWithoutProgress(t *testing.T) {
	w := slowSnapshotWorld(t, 1)
	w.start(1)
	w.after(3*time.Second, func() { w.procs[1].paused = time.Hour })
	began := w.now
	d := w.leave(w.procs[0])
	if !errors.Is(d.err, cache.ErrNotReplicated) || !strings.Contains(d.err.Error(), "complete copy") || w.now-began > 14*time.Second {
		t.Errorf("departure = %+v after %v, want ErrNotReplicated within 14s", *d, w.now-began)
	}
}

func TestLastMemberExitsAtOnce(t *testing.T) {
	w := counted(t, newWorld(1, 2, 2))
	w.handsOver(t, w.procs[0])
	began := w.now
	if d := w.leave(w.procs[1]); !d.last || d.err != nil || w.now-began > 2*tickInterval {
		t.Errorf("departure = %+v after %v, want the last member to leave within two ticks", *d, w.now-began)
	}
}

// A learner that is promoted just as it starts to leave is still removed, so that the group keeps
// its quorum.
func TestLearnerIsNotLeftAsADeadVoter(t *testing.T) {
	w := slowSnapshotWorld(t, 1)
	w.ballast = 0
	w.start(1)
	p := w.procs[1]
	for !w.procs[0].votes(p.id) {
		w.run(10 * time.Microsecond)
	}
	p.leave()
	p.tick()
	w.handsOver(t, p)
	w.run(time.Second)
	w.expect(t, 0, opIncr, 2)
}

func TestPartitionDuringAStop(t *testing.T) {
	for delay := time.Duration(0); delay < 3*tickInterval; delay += 2 * time.Millisecond {
		for slot := range 2 {
			w := counted(t, newWorld(1, 2, 2))
			w.after(delay, func() { w.isolate(slot) })
			w.after(4*time.Second, func() { w.isolate() })
			w.handsOver(t, w.procs[slot])
			w.expect(t, 1-slot, opIncr, 2)
		}
	}
}

func TestLeaverGetsItsAnswers(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	p := w.follower(1)
	p.send = func(to Addr, m *message) {
		w.after(time.Duration(bit(m.kind == kindRequests))*time.Second, func() { w.send(p, to, m) })
	}
	err := errors.New("no answer")
	w.submit(p, input{op: opIncr}, func(_ uint64, e error) { err = e })
	w.run(time.Millisecond)
	w.handsOver(t, p)
	if err != nil {
		t.Error(err)
	}
}

func TestCleanRestartWithALostHost(t *testing.T) {
	for _, witnesses := range []int{0, 1} {
		for _, gap := range []time.Duration{time.Millisecond, 1500 * time.Millisecond, time.Minute} {
			for slot := range 2 {
				w := newWorld(1, 3, 3)
				w.witnesses = witnesses
				counted(t, w).procs[2], w.silent[2] = nil, w.now+5*time.Second
				w.run(gap)
				w.handsOver(t, w.procs[slot])
				w.expect(t, 1-slot, opIncr, 2)
				w.start(slot)
				w.expect(t, slot, opIncr, 3)
			}
		}
	}
}

func TestFiveHostsSurviveAnyTwo(t *testing.T) {
	for first := range 5 {
		for gap := time.Second; gap < 2500*time.Millisecond; gap += lab.Count(600*time.Millisecond, 300*time.Millisecond) {
			for next := 1; next < 5; next++ {
				w := counted(t, newWorld(1, 5, 5))
				for _, slot := range []int{first, (first + next) % 5} {
					w.procs[slot], w.silent[slot] = nil, w.now+5*time.Second
					w.run(gap)
				}
				w.expect(t, (first+next%4+1)%5, opIncr, 2)
			}
		}
	}
}

func TestForgetAtAFollowerRemovesTheVoter(t *testing.T) {
	w := counted(t, newWorld(1, 3, 3))
	l, p, lost := w.leader(), w.follower(1), w.follower(2)
	name := l.nameOf(lost.id)
	if ids := p.forget(name); ids != nil {
		t.Fatal("a member that runs is forgotten")
	}
	w.procs[lost.slot] = nil
	w.run(time.Minute)
	if !l.votes(lost.id) || len(p.forget(name)) != 1 {
		t.Fatalf("the lost member should still vote and be accepted by forget; status: %+v", l.status())
	}
	w.run(time.Second)
	if l.inGroup(lost.id) || len(p.forgotten) > 0 {
		t.Errorf("the forgotten member has not been removed completely; status: %+v", l.status())
	}
}

func TestForgetRecoversOnlyWithoutLoss(t *testing.T) {
	for n, recovers := range map[int]bool{2: true, 3: false} {
		w := counted(t, newWorld(1, n, n))
		clear(w.procs[1:])
		w.run(3 * time.Second)
		w.procs[0].forget("h1/s1")
		w.procs[0].forget("h2/s2")
		w.run(time.Second)
		if recovers {
			w.expect(t, 0, opIncr, 2)
		} else {
			w.refuses(t, 0, "1 of 3 voters")
		}
	}
}
