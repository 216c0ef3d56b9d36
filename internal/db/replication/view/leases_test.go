// SPDX-License-Identifier: Apache-2.0

package view

import (
	"testing"
	"time"
)

// after returns a cluster that has run the given scenario steps.
func after(t *testing.T, hosts, steps string) *world {
	t.Helper()
	w := newWorld(hosts)
	w.playAll(steps)
	if w.failure != "" {
		t.Fatal(w.failure)
	}
	return w
}

// promiseEnd steps a machine that receives no more messages, and returns when it is first ready to
// elect a new primary.
func promiseEnd(m *Machine) Time {
	for limit := m.now + 2*lease; m.now < limit && !m.OwnStatus().Free; {
		m.Step(m.now+time.Millisecond, Input{Idle: true, Position: m.in.Position})
	}
	return m.now
}

// slowLease is a lease period, as measured by a clock that runs 1 % faster than the lease holder's.
const slowLease = lease + lease/100

func TestPromiseOutlastsTheLease(t *testing.T) {
	// The last two steps deliver the primary's heartbeats.
	w := after(t, "ddw", "5s; steps 2")
	for voter := 1; voter <= 2; voter++ {
		if got := promiseEnd(w.hosts[voter].machine) - w.now; got < slowLease {
			t.Errorf("host %d keeps its promise for %v after a heartbeat, want at least %v", voter, got, slowLease)
		}
	}
}

// A voter promises not to elect another host during the primary's lease. The promise is not stored on disk, so
// a restarted voter must wait for a full lease period.
func TestRestartedVoterKeepsItsPromise(t *testing.T) {
	w := after(t, "ddw", "crash 2; start 2")
	if got := promiseEnd(w.hosts[2].machine) - w.now; got < slowLease {
		t.Errorf("the voter is ready for an election %v after its start, want at least %v", got, slowLease)
	}
}

func TestVoterRejectsACampaignDuringItsPromise(t *testing.T) {
	w := after(t, "ddw", "1s")
	witness := w.hosts[2].machine
	if witness.Vote(w.time(), w.hosts[1].machine.self.Process, witness.View.ID(), true) {
		t.Error("Vote for the replica = true while the primary has a lease, want false")
	}
}

func TestPrimaryWithoutAMajorityLosesItsLease(t *testing.T) {
	after(t, "ddw", "crash 1; crash 2; 2s; is ---")
}

// A heartbeat with Grants = false does not renew the primary's lease. A host sends such heartbeats after
// voting for a new primary.
func TestHeartbeatWithoutAPromiseRenewsNoLease(t *testing.T) {
	w := after(t, "ddw", "1s")
	primary := w.hosts[0].machine
	for _, voter := range w.hosts[1:] {
		h := voter.machine.Heartbeat(primary.self.Process)
		h.Grants = false
		primary.Receive(w.time(), h, nil)
	}
	if got := primary.Step(w.time(), primary.in).Lease; got > w.now {
		t.Errorf("the primary has a lease for %v, want none", got-w.now)
	}
}

// A lease counts from when it was requested, and not from when the answer arrived. Otherwise a delayed answer
// would extend it beyond the time that the granting host waits.
func TestDelayedHeartbeatDoesNotExtendALease(t *testing.T) {
	for holder, name := range []string{"primary", "replica"} {
		w := after(t, "ddw", "1s")
		m := w.hosts[holder].machine
		delayed := w.hosts[1-holder].machine.Heartbeat(m.self.Process)
		m.Receive(w.now+beat, delayed, nil)
		if got, limit := m.Step(m.now+1, m.in).Lease, delayed.Echo+lease; got > limit {
			t.Errorf("the %s's lease ends at %v, want at most %v", name, got, limit)
		}
	}
}

// On a link whose round trip exceeds half a lease, the immediate answers to heartbeats do not multiply.
func TestHeartbeatsDoNotMultiplyOnASlowLink(t *testing.T) {
	const delay, interval = 200 * time.Millisecond, 100 * time.Millisecond
	w := after(t, "dd", productLeases)
	machines := []*Machine{w.hosts[0].machine, w.hosts[1].machine}
	var inTransit [2][]Heartbeat // by receiver
	for ms := range 30_000 {
		now := w.now + Time(ms+1)*time.Millisecond
		for i, m := range machines {
			sends := (Time(ms)*time.Millisecond)%(interval+time.Millisecond) == 0
			for len(inTransit[i]) > 0 && inTransit[i][0].Sent+delay <= now {
				sends = m.Receive(now, inTransit[i][0], nil) || sends
				inTransit[i] = inTransit[i][1:]
			}
			if sends {
				m.Step(now, m.in)
				inTransit[1-i] = append(inTransit[1-i], m.Heartbeat(machines[1-i].self.Process))
			}
		}
	}
	if got := len(inTransit[0]); got > maxAnswersPerTrip {
		t.Errorf("heartbeats in transit after 30s = %d, want at most %d", got, maxAnswersPerTrip)
	}
}

// An unreachable replica stays in the in-sync set while it holds a read lease, because the primary cannot tell
// it to stop serving reads.
func TestReplicaIsDroppedOnlyAfterItsLease(t *testing.T) {
	w := after(t, "dd", "1s; isolate 1; lag 1; 0.5s; is Pf")
	if v := w.hosts[0].machine.View; !v.Hosts[1].Current {
		t.Errorf("%s: want the replica in sync while it has a lease", describe(v))
	}
}

// A replica gets no read lease while its removal from the in-sync set is proposed, because the proposal may
// take effect at any time.
func TestReplicaGetsNoLeaseWhileItsRemovalIsProposed(t *testing.T) {
	w := after(t, "ddw", "1s")
	primary := w.hosts[0].machine
	primary.proposal = primary.View.next()
	primary.proposal.Hosts[1].Current = false
	if got := primary.Heartbeat(w.hosts[1].machine.self.Process).Lease; got != 0 {
		t.Errorf("granted lease = %v, want 0", got)
	}
}

// The primary's exit ends its own lease, but not the lease of a replica that has not learned of the exit.
func TestElectionAfterAnExitWaitsForOtherReplicas(t *testing.T) {
	w := after(t, "ddd", "1s; isolate 2; kill 0; steps 1")
	if got, want := promiseEnd(w.hosts[1].machine), w.hosts[2].out.Lease; got < want {
		t.Errorf("host 1 is ready for an election at %v, want it to wait for the lease of host 2 until %v", got, want)
	}
}

// A primary that resumes from a pause does not serve right away without hearing from its replica, because an
// operator may have promoted the replica meanwhile.
func TestResumedPrimaryHasNoLeaseUntilItGetsAnAnswer(t *testing.T) {
	after(t, "dd", "1s; isolate 0; pause 0; 3s; heal; isolate 0; 0.5s; is --")
}

// A light (cache-only) host gets no lease until the membership that lists it is on disk. Otherwise a restarted
// primary would not wait for that lease.
func TestLightHostGetsNoLeaseBeforeTheViewIsStored(t *testing.T) {
	w := after(t, "d", "hang 0; light 0; 1s")
	if got := w.hosts[0].out.Lights; len(got) > 0 {
		t.Errorf("light hosts that may get a lease = %v, want none", got)
	}
}

// A primary has dropped its replica, and then keeps losing its lease to bad links. The replica is elected if it has the
// primary's whole log, and never otherwise.
func TestPrimaryWithBadLinksYieldsToAReplicaWithItsLog(t *testing.T) {
	for setup, want := range map[string]bool{"quiet; 1s": true, "cut 0 1; 2s; quiet": false} {
		w := after(t, "ddw", "lag 1; 4s; is P--; "+setup)
		replica := w.hosts[1].machine
		for range 5 {
			w.playAll("stall 1 0; stall 2 0; 3s; reconnect 2 0")
			if want {
				w.playAll("reconnect 1 0")
			}
			w.playAll("0.5s")
		}
		if got := replica.View.Epoch().Process == replica.self.Process; got != want || w.failure != "" {
			t.Errorf("%s: replica elected = %t, want %t\n%s%s", setup, got, want, w.failure, w)
		}
	}
}

// An ephemeral host that was elected for its writes accepts no new ones, even while no permanent host catches up.
func TestEphemeralHostLeadsOnlyToHandOver(t *testing.T) {
	w := after(t, "dde", "1s; crash 0; crash 1; truncate 0; truncate 1; start 0; start 1; lag 0; lag 1; 5s")
	if out := w.hosts[2].out; !out.Leads || out.Writes {
		t.Errorf("the ephemeral host leads = %t and writes = %t, want true and false\n%s", out.Leads, out.Writes, w)
	}
}

func TestNewPrimaryInheritsTheLeasesOfLightHosts(t *testing.T) {
	after(t, "dd", "light 0; 1s; kill 0; 0.5s; is -P")
}
