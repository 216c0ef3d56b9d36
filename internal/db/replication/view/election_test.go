// SPDX-License-Identifier: Apache-2.0

package view

import "testing"

func TestOutdatedHostIsNotElected(t *testing.T) {
	after(t, "ddw", "isolate 1; 4s; crash 0; heal; 20s; leaders 0")
}

func TestReplicaIsListedAsInSyncOnlyWhenItHasCaughtUp(t *testing.T) {
	w := after(t, "dd", "kill 1; 2s; lag 1; start 1; 2s")
	if got := w.hosts[0].machine.nextView(); got.Hosts[1].Current || w.hosts[0].machine.View.Hosts[1].Current {
		t.Errorf("%s: want the lagging replica out of sync", describe(got))
	}
}

func TestPrimaryOfThreeVotersDecidesNoViewAlone(t *testing.T) {
	w := after(t, "ddw", "crash 1; crash 2")
	want := w.hosts[0].machine.View.Number
	w.run(2 * lease)
	if got := w.hosts[0].machine.View.Number; got != want {
		t.Errorf("view without a majority = %d, want %d", got, want)
	}
}

// A host that has voted in an election stops renewing the old primary's lease, even after a restart. Otherwise
// the old primary could acknowledge writes that the new primary lacks.
func TestVoterStopsSupportingTheOldPrimary(t *testing.T) {
	w := after(t, "ddd", "1s")
	voter := w.hosts[2].machine
	w.now = promiseEnd(voter)
	if !voter.Vote(w.time(), w.hosts[1].machine.self.Process, voter.View.ID(), true) {
		t.Fatal("Vote after the promise has expired = false, want true")
	}
	restarted := New(w.time(), settings, Identity{Process: 99}, voter.DiskRecord())
	for when, m := range map[string]*Machine{"its vote": voter, "its vote and a restart": restarted} {
		if m.OwnStatus().Grants {
			t.Errorf("after %s, the voter's heartbeats have Grants = true, want false", when)
		}
	}
}

func TestHostIsNotReadyForAnElectionWhileItsLogCanGrow(t *testing.T) {
	m := after(t, "ddw", "1s").hosts[1].machine
	m.Step(m.now+2*lease, Input{Position: m.in.Position, Idle: false})
	if m.OwnStatus().Free {
		t.Error("Free = true while the host is applying the log, want false")
	}
}

func TestVoteForAnotherViewIsRejected(t *testing.T) {
	w := after(t, "ddw", "1s")
	voter := w.hosts[1].machine
	if voter.Vote(w.time(), voter.View.Epoch().Process, voter.View.next().ID(), true) {
		t.Error("Vote in the ballot of another view = true, want false")
	}
}

func TestVoterWithAHangingDiskElectsNoPrimary(t *testing.T) {
	after(t, "ddw", "hang 2; crash 0; 10s; leaders 0; heal; 4s; is -P-")
}

func TestRestartedHostWaitsForAMissingInSyncHost(t *testing.T) {
	after(t, "ddw", "1s; kill 1; power 0; start 0; 5s; leaders 0; start 1; 3s; whole")
}

func TestLongestLogIsElectedAfterARestart(t *testing.T) {
	after(t, "dd", "1s; crash 1; power 0; start 0; start 1; 3s; is fP; whole")
}

func TestRestartedReplicaWithAShorterLogLeavesTheInSyncSet(t *testing.T) {
	w := after(t, "dd", "1s; crash 0; power 1; start 0; start 1")
	primary := w.hosts[0].machine
	for i := 0; i < 1000 && !primary.leads(); i++ {
		w.next()
	}
	if primary.View.Hosts[1].Current {
		t.Errorf("%s: want host 1 out of sync until it has caught up", describe(primary.View))
	}
}

// During a planned failover, the primary stops accepting writes, but stays primary until its pending writes
// are committed. Their outcome would otherwise be unknown.
func TestPrimaryResignsOnlyAfterItsWritesAreCommitted(t *testing.T) {
	w := after(t, "dd", "1s; stall 0 1; failover 0 1; 0.5s")
	if out := w.hosts[0].out; !out.Leads || out.Writes {
		t.Errorf("with an uncommitted write: Leads = %v, Writes = %v; want true, false", out.Leads, out.Writes)
	}
}

func TestEphemeralHostMayNotLeadTwoPermanentHosts(t *testing.T) {
	after(t, "ddde", "lag 1; lag 2; 2s; crash 0; heal; 10s; leaders 0")
}

func TestRemovedHostIsNotAdmittedAgain(t *testing.T) {
	w := after(t, "ddd", "remove 0 2; 3s; listed 2")
	w.hosts[0].remove = nil
	w.playAll("kill 2; start 2; 5s; is Pf-; listed 2")
	if w.failure != "" {
		t.Error(w.failure)
	}
}
