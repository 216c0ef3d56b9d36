// SPDX-License-Identifier: Apache-2.0

package view

import (
	"testing"

	"lateral/internal/testutil/lab"
)

// stalledElection lets the disks of both data hosts hang just before the primary hands over.
const stalledElection = "1s; hang 0; hang 1; failover 0 1; 4s"

func expectReaders(t *testing.T, w *world, want bool, hosts ...int) {
	t.Helper()
	for _, i := range hosts {
		if got := w.reads(&w.hosts[i]); got != want {
			t.Fatalf("host %d answers reads = %t, want %t\n%v", i, got, want, w)
		}
	}
}

func TestReadsContinueDuringAStalledElection(t *testing.T) {
	w := after(t, "ddw", stalledElection)
	if primary := w.primary(); primary >= 0 {
		t.Fatalf("host %d is the primary, want none", primary)
	}
	expectReaders(t, w, true, 0, 1)
	w.playAll("heal; 3s")
	if w.failure != "" || !w.serves() {
		t.Fatalf("the cluster does not serve after the disks have resumed: %s\n%v", w.failure, w)
	}
}

// The other host could win the arbiter's token at any time, so a stalled voter proves nothing.
func TestNoInterimReadsWithAnArbiter(t *testing.T) {
	m := after(t, "ddw", stalledElection).hosts[0].machine
	without, arbitratedView := m.mayReadInterim(), *m.View
	arbitratedView.Arbiter = "token"
	m.View = &arbitratedView
	if with := m.mayReadInterim(); !without || with {
		t.Errorf("the host may read = %t without an arbiter and %t with one, want true and false", without, with)
	}
}

// The disks resume just as the old primary is partitioned. The other hosts elect no primary while it still reads.
func TestElectionWaitsForAnInterimReader(t *testing.T) {
	w := after(t, "ddw", stalledElection)
	expectReaders(t, w, true, 0)
	w.playAll("heal; isolate 0; pause 0")
	for ; w.reads(&w.hosts[0]); w.next() {
		if !w.hosts[1].machine.HoldsVotes() {
			t.Fatalf("the voter sends votes %v before the reader's lease ends", w.hosts[0].out.Lease-w.now)
		}
	}
	w.play("4s")
	if w.failure != "" || w.primary() != 1 {
		t.Fatalf("the primary is host %d, want 1: %s", w.primary(), w.failure)
	}
}

// A restarted voter does not know whether an interim reader relies on its previous process.
func TestRestartedVoterWaitsForAnInterimReader(t *testing.T) {
	w := after(t, "ddw", stalledElection+"; isolate 0; pause 0; crash 1; start 1")
	if m := w.hosts[1].machine; !m.HoldsVotes() {
		t.Errorf("the restarted voter sends votes %v before the reader's lease ends", w.hosts[0].out.Lease-w.now)
	}
}

// A voter whose disk hangs after it has accepted a proposal may have helped to decide the next view.
func TestVoterThatHasAcceptedIsNotStalled(t *testing.T) {
	w := after(t, "ddw", "1s")
	m := w.hosts[2].machine
	in := w.hosts[2].input()
	in.Ballot.HasValue = true
	m.Step(w.time(), in)
	in.Unsaved = true
	m.Step(w.time()+lease/2, in)
	if status := m.OwnStatus(); !status.CannotVote || status.Stalled {
		t.Errorf("CannotVote = %t and Stalled = %t, want true and false", status.CannotVote, status.Stalled)
	}
}

// A heartbeat from before a host became an interim reader has not asked the voters to wait.
func TestInterimLeaseNeedsAnAnswer(t *testing.T) {
	w := after(t, "ddw", "1s; hang 0; hang 1; failover 0 1")
	for end := w.now + 2*lease; w.now < end; w.next() {
		if w.hosts[0].machine.interimSince != 0 {
			expectReaders(t, w, false, 0)
			return
		}
	}
	t.Fatal("the old primary has not become an interim reader")
}

// An operator can take over during a stalled election, and the other hosts stop reading first.
func TestTakeoverEndsInterimReads(t *testing.T) {
	w := after(t, "ddw", stalledElection+"; crash 2; 3s")
	expectReaders(t, w, true, 0, 1)
	w.play("takeover 1")
	for end := w.now + 2*lease; w.now < end; w.next() {
		if w.hosts[1].out.Leads {
			expectReaders(t, w, false, 0)
			return
		}
	}
	t.Fatal("the host has not taken over")
}

// Two disks hang at any moment of a handover, and any single fault follows when the hosts have noticed that.
func TestSearchDuringAStalledElection(t *testing.T) {
	lab.Slow(t)
	lab.Sequential(t)
	w := after(t, "ddw", "1s; failover 0 1")
	for end := w.now + lease; w.now < end && w.primary() != 1; w.next() {
		for _, hangs := range []string{"hang 0; hang 1", "hang 0; hang 2", "hang 1; hang 2"} {
			for _, fault := range []string{"heal", "heal; isolate 0", "heal; isolate 1", "heal; cut 0 1", "crash 2; start 2; heal; isolate 0", "crash 0; start 0; heal; isolate 1"} {
				branch := w.clone()
				branch.playAll(hangs + "; 3s; " + fault + "; 4s")
				branch.recover()
				if branch.failure != "" {
					t.Fatal(branch.failure)
				}
			}
		}
	}
}
