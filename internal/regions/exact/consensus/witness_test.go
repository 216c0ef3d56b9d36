// SPDX-License-Identifier: Apache-2.0

package consensus

import (
	"errors"
	"math"
	"strings"
	"testing"
	"time"
)

// twoAndAWitness starts two replicas and, as w.procs[2], a witness, which votes but holds no state.
// It returns the indexes of the leader and of the other replica.
func twoAndAWitness(t *testing.T, seed uint64, keep int) (w *world, leader, other int) {
	t.Helper()
	w = newWorld(seed, 3, 3)
	w.witnesses, w.keepLog = 1, keep
	leader = counted(t, w).leader().slot
	return w, leader, 1 - leader
}

func TestWitnessPassesOnWhatOnlyItHas(t *testing.T) {
	for seed := range uint64(30) {
		w, leader, other := twoAndAWitness(t, seed, 100)
		if st := w.procs[other].status(); st.SurvivesHosts != 1 || !st.Members[2].Witness {
			t.Fatalf("status = %+v, want a witness and tolerance of one host failure", st)
		}
		w.isolate(other)
		for n := range uint64(8) {
			w.expect(t, leader, opIncr, n+2)
		}
		w.isolate(leader)
		began := w.now
		if w.expect(t, other, opIncr, 10); w.now-began > time.Second {
			t.Errorf("seed %d: failover took %v of simulated time, want at most 1s", seed, w.now-began)
		}
		if _, err := w.do(2, opRead); !errors.Is(err, ErrWitness) || len(w.faults) > 0 {
			t.Fatalf("read on the witness: %v, faults %q; want ErrWitness and no faults", err, w.faults)
		}
	}
}

func TestWitnessCannotFillALongGap(t *testing.T) {
	w, leader, other := twoAndAWitness(t, 1, 10)
	w.isolate(other)
	for n := range uint64(20) {
		w.expect(t, leader, opIncr, n+2)
	}
	w.procs[leader] = nil
	w.isolate()
	w.run(10 * time.Second)
	w.refuses(t, other, "the witness h2/s2")
	if _, err := w.procs[2].recoverable(); !errors.Is(err, ErrWitness) {
		t.Fatal(err)
	}
	if risk, err := w.procs[other].recoverable(); err != nil || !strings.Contains(risk, "are lost") {
		t.Fatalf("recoverable = %q, %v, want a warning about lost writes", risk, err)
	}
	w.procs[other].recover()
	w.expect(t, other, opRead, 1)
}

func TestRestartsAroundAWitness(t *testing.T) {
	w, _, _ := twoAndAWitness(t, 1, keepLog)
	for slot := range 3 {
		w.leave(w.procs[slot])
		w.start(slot)
		w.run(2 * time.Second)
		w.expect(t, 0, opIncr, uint64(slot+2))
	}
	w.start(0)
	w.start(1)
	w.run(8 * time.Second)
	w.expect(t, 0, opRead, 0)
}

func TestWitnessVotesOnlyWhereNeeded(t *testing.T) {
	for _, c := range []struct{ processes, witnesses, voters, voting int }{{4, 1, 3, 0}, {5, 1, 5, 1}, {4, 2, 3, 1}, {3, 2, 2, 1}} {
		w := newWorld(1, c.processes, c.processes)
		w.witnesses = c.witnesses
		l, voting := counted(t, w).leader(), 0
		for _, id := range l.conf.GetVoters() {
			if l.isWitness(id) {
				voting++
			}
		}
		if len(l.conf.GetVoters()) != c.voters || voting != c.voting {
			t.Errorf("want %+v, got status %+v", c, l.status())
		}
	}
}

func TestWitnessHoldsBackASecondGroup(t *testing.T) {
	w := newWorld(1, 5, 3)
	w.witnesses, w.unlinked = 1, true
	counted(t, w).isolate(0, 1)
	w.start(2)
	w.start(3)
	w.run(time.Minute)
	w.refuses(t, 2, "a witness knows of a group")
}

func TestNoRecoveryWhileAWitnessCanHelp(t *testing.T) {
	w, leader, other := twoAndAWitness(t, 1, keepLog)
	w.isolate(other)
	w.expect(t, leader, opIncr, 2)
	w.procs[leader] = nil
	w.run(3 * time.Second)
	w.cut[2][other] = false // announcements arrive, but no election succeeds yet
	w.run(time.Second)
	if risk, err := w.procs[other].recoverable(); err == nil || !strings.Contains(err.Error(), "passing on newer writes") {
		t.Fatalf("recoverable = %q, %v, want an error that the witness is passing on newer writes", risk, err)
	}
}

func TestWitnessHandsOverWithoutACommit(t *testing.T) {
	w := newWorld(1, 5, 5)
	w.witnesses, w.keepLog = 1, 10
	leader := counted(t, w).leader().slot
	behind, current := (leader+1)%4, (leader+2)%4
	w.isolate(behind)
	for n := range uint64(20) {
		w.expect(t, leader, opIncr, n+2)
	}
	w.procs[leader], w.procs[(leader+3)%4] = nil, nil
	w.run(tickInterval)
	w.isolate()
	w.procs[current].campaignAt = math.MaxInt // let the witness win the election
	w.run(3 * time.Second)
	w.expect(t, behind, opRead, 21)
}
