// SPDX-License-Identifier: Apache-2.0

package view

import (
	"fmt"
	"testing"
	"time"
)

// afterArbitrated returns two hosts that have agreed on the arbiter's first token, and have then run the given steps.
func afterArbitrated(t *testing.T, steps string) *world {
	t.Helper()
	return after(t, "dd", arbitrated+"; "+steps)
}

// runUntil steps the world until a condition holds.
func runUntil(t *testing.T, w *world, what string, holds func() bool) {
	t.Helper()
	for end := w.now + 4*lease; !holds(); w.next() {
		if w.now > end || w.failure != "" {
			t.Fatalf("waited in vain until %s\n%s%s", what, w.failure, w)
		}
	}
}

// stepAlone steps a machine that receives no more messages for two lease periods, and returns its last output.
func stepAlone(m *Machine) (out Output) {
	in := m.in
	in.Idle = true
	for end := m.now + 2*lease; m.now < end; {
		out = m.Step(m.now+beat, in)
	}
	return out
}

// With the product's heartbeat interval, one host acknowledges writes within three seconds of a machine's death or
// a partition, at whichever point of the heartbeat exchange the fault happens.
func TestArbitratedFailoverTakesUnderThreeSeconds(t *testing.T) {
	for fault, want := range map[string]string{"crash 0": "-P", "isolate 0": "-P", "crash 1": "P-", "isolate 1": "P-", "cut 0 1": "P-"} {
		for steps := range 6 {
			w := after(t, "dd", fmt.Sprintf("interval 200ms; %s; steps %d; %s; 2.6s", arbitrated, steps, fault))
			acknowledged := len(w.acknowledged)
			w.play("0.2s")
			if got := w.roles(); got != want || len(w.acknowledged) == acknowledged {
				t.Errorf("2.8 s after %q at step %d: roles = %s, new writes = %d; want %s, and a write", fault, steps, got, len(w.acknowledged)-acknowledged, want)
			}
		}
	}
}

func TestArbitratedPrimaryNeedsTheReplicasPromise(t *testing.T) {
	afterArbitrated(t, "isolate 0; 2s; is --")
}

func TestDelayedPromiseDoesNotExtendAnArbitratedLease(t *testing.T) {
	w := afterArbitrated(t, "1s")
	primary := w.hosts[0].machine
	delayed := w.hosts[1].machine.Heartbeat(primary.self.Process)
	primary.Receive(w.now+beat, delayed, nil)
	if got, limit := primary.Step(primary.now+1, primary.in).Lease, delayed.Echo+lease; got > limit {
		t.Errorf("the primary's lease ends at %v, want at most %v", got, limit)
	}
}

func TestReplicaClaimsOnlyAfterItsPromise(t *testing.T) {
	w := afterArbitrated(t, "1s; steps 1")
	replica := w.hosts[1].machine
	in := replica.in
	in.Idle = true
	for replica.now < w.now+2*lease && replica.Step(replica.now+time.Millisecond, in).Claim == "" {
	}
	if got := replica.now - w.now; got < slowLease || got >= 2*lease {
		t.Errorf("the replica claims the token %v after a heartbeat, want between %v and %v", got, slowLease, 2*lease)
	}
}

func TestReplicaWithoutTheTokenWaits(t *testing.T) {
	afterArbitrated(t, "cut 1 1; crash 0; 60s; is --; heal; 1s; is -P")
}

func TestPrimaryWithoutTheTokenWaits(t *testing.T) {
	afterArbitrated(t, "cut 0 0; crash 1; 60s; is --; heal; 1s; is P-")
}

// A restarted replica may lack writes, or the primary may have dropped it without the arbiter. It must not claim the
// token, even if it has learned the arbitrated view from the primary.
func TestRestartedHostDoesNotClaim(t *testing.T) {
	w := afterArbitrated(t, "1s")
	m := New(w.time(), settings, Identity{Process: 99}, w.hosts[1].record)
	m.Step(w.time(), w.hosts[1].machine.in)
	if got := stepAlone(m).Claim; got != "" {
		t.Errorf("the restarted replica claims %q, want no claim", got)
	}
}

// afterWaiver returns a cluster whose replica has just waived its vote, so that the primary can replace the token.
func afterWaiver(t *testing.T) *world {
	t.Helper()
	w := afterArbitrated(t, "forget")
	runUntil(t, w, "the replica waives its vote", func() bool { return w.hosts[1].machine.waived })
	return w
}

func TestReplicaDoesNotClaimAfterAWaiver(t *testing.T) {
	if got := stepAlone(afterWaiver(t).hosts[1].machine).Claim; got != "" {
		t.Errorf("the replica claims %q after its waiver, want no claim", got)
	}
}

// After a waiver, the primary may have stored a view in which its next process continues alone.
func TestReplicaDoesNotReplaceAnExitedPrimaryAfterAWaiver(t *testing.T) {
	w := afterWaiver(t)
	replica := w.hosts[1].machine
	replica.Ended(w.time(), w.hosts[0].machine.self.Process)
	if stepAlone(replica).Leads {
		t.Error("Leads = true on a replica that has waived its vote, want false")
	}
}

// A vote may already have elected the other host, which then needs no token.
func TestReplicaDoesNotClaimAfterVotingInAnElection(t *testing.T) {
	replica := afterArbitrated(t, "1s").hosts[1].machine
	replica.sealed = true
	if got := stepAlone(replica).Claim; got != "" {
		t.Errorf("the replica claims %q after its vote, want no claim", got)
	}
}

// The replica takes over from a primary that has resigned, and does not ask the arbiter.
func TestResignedPrimaryDoesNotClaim(t *testing.T) {
	primary := afterArbitrated(t, "1s").hosts[0].machine
	primary.epochEnded = true
	if got := stepAlone(primary).Claim; got != "" {
		t.Errorf("the primary claims %q after it has resigned, want no claim", got)
	}
}

// A replica that exits after its promise has ended may have won the token and acknowledged writes first.
func TestLateExitOfTheReplicaDecidesNothing(t *testing.T) {
	afterArbitrated(t, "isolate 0; 4s; is -P; kill 1; heal; 10s; is --; start 1; 3s; is fP")
}

// The new token is only used by a view that follows a view with a single voter.
func TestTokenChangesThroughASingleVoter(t *testing.T) {
	w := afterArbitrated(t, "forget")
	runUntil(t, w, "the view changes", func() bool { return w.hosts[0].machine.View.Arbiter != "t0" })
	primary := w.hosts[0].machine
	if primary.Voted || !w.hosts[1].machine.waived {
		t.Errorf("%s: the replica has not waived its vote, want a waiver before the token changes", describe(primary.View))
	}
	w.playAll("1s; token t1; is Pf")
	if w.failure != "" {
		t.Error(w.failure)
	}
}

// If only one host has found a token, the other host may be using another store.
func TestTokenNeedsBothHosts(t *testing.T) {
	after(t, "dd", "cut 1 1; arbiter; 3s; token none; is Pf; heal; 2s; token t0")
}

// If the winner acted first and crashed, its next process would have the old view, and would tell the other host
// that nothing has been decided.
func TestWinnerStoresItsViewBeforeItServes(t *testing.T) {
	afterArbitrated(t, "hang 1; crash 0; 3.5s; is --; heal; 0.5s; is -P")
	afterArbitrated(t, "hang 0; crash 1; 3s; is --; heal; 0.5s; is P-")
}

// If the replica got its vote first, it could win the token while the primary restarts as the only voter.
func TestSecondVoteIsStoredBeforeItIsGiven(t *testing.T) {
	afterArbitrated(t, "kill 1; 1s; hang 0; start 1; 3s; is Pf; voters 1; heal; 1s; voters 2; token t0")
}

// A replica with a lease takes over when the primary exits. So a primary that has won the token must not take the
// replica's vote while the replica stays in sync.
func TestWonTokenOnlyDropsTheReplica(t *testing.T) {
	w := afterArbitrated(t, "1s")
	primary := w.hosts[0].machine
	in := primary.in
	in.Arbiter = ArbiterInput{Won: "t0"} // the setting is off, so the primary has to leave the arbitrated view
	primary.Step(w.time(), in)
	if primary.pending != nil {
		t.Errorf("the primary stores %s, want it to wait for the replica's waiver", describe(primary.pending))
	}
}

// afterDecision returns a cluster whose primary has won the token, and is storing the view that drops the replica.
func afterDecision(t *testing.T) *world {
	t.Helper()
	w := afterArbitrated(t, "linger 0; cut 0 1")
	runUntil(t, w, "the primary decides", w.hosts[0].machine.isStoringDecision)
	return w
}

func TestReplicaGetsNoLeaseWhileItsRemovalIsStored(t *testing.T) {
	w := afterDecision(t)
	w.playAll("heal-links; 1s; is P-")
	if w.failure != "" {
		t.Error(w.failure)
	}
}

func TestHostDoesNotVoteWhileItStoresItsDecision(t *testing.T) {
	w := afterArbitrated(t, "linger 1; cut 0 0; cut 0 1")
	replica := w.hosts[1].machine
	runUntil(t, w, "the replica decides", replica.isStoringDecision)
	if replica.Vote(w.time(), w.hosts[0].machine.self.Process, replica.View.ID(), true) {
		t.Error("Vote for the primary's proposal = true, want false")
	}
}

// The replica's vote may have let the primary decide one more view. The replica's view must have a higher number.
func TestWinnerSkipsTheViewThatItVotedFor(t *testing.T) {
	w := afterArbitrated(t, "1s")
	replica := w.hosts[1].machine
	votedFor := replica.View.Number + 1
	replica.Voted, replica.in.Arbiter.Won = true, "t0"
	if out := stepAlone(replica); !out.Leads || replica.View.Number <= votedFor {
		t.Errorf("Leads = %v in view %d, want true in a view after %d", out.Leads, replica.View.Number, votedFor)
	}
}
