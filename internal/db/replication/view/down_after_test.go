// SPDX-License-Identifier: Apache-2.0

package view

import (
	"slices"
	"testing"
	"time"
)

// The model's values of DownAfter lie on either side of a lease period.
const (
	shortDownAfter = lease * 2 / 5
	longDownAfter  = lease * 3 / 2
)

// productLeases makes all hosts use the product's defaults.
const productLeases = "interval 100ms; down-after 500ms; 3s"

func (h *host) setDownAfter(d time.Duration) {
	h.downAfter = d
	if h.machine != nil {
		h.machine.SetDownAfter(d)
	}
}

// downAfterEvents returns the events that change the length of a host's leases. They happen only in a world that has
// set a DownAfter.
func (h *host) downAfterEvents() []string {
	switch {
	case h.downAfter == 0 || h.machine == nil:
		return nil
	case h.downAfter == longDownAfter:
		return []string{"shorten"}
	}
	return []string{"lengthen"}
}

// Whichever host dies, the others acknowledge writes again soon after DownAfter. That also holds just after a replica
// has returned, when the view is new.
func TestWritesResumeSoonAfterDownAfter(t *testing.T) {
	for _, c := range []struct{ hosts, setup, fault string }{
		{"ddw", "1s", "crash 0"},
		{"ddw", "1s", "crash 1"},
		{"ddw", "1s", "isolate 0"},
		{"ddd", "1s", "crash 0"},
		{"ddd", "1s", "isolate 2"},
		{"dd", "1s", "crash 1"},
		{"dd", arbitrated, "crash 0"},
		{"dd", arbitrated, "crash 1"},
		{"ddw", "isolate 1; 3s; heal; 0.4s; is Pf-", "crash 0"},
		{"dd", arbitrated + "; isolate 1; 3s; heal; 0.4s; is Pf", "crash 0"},
		{"ddw", "crash 1; 1s; start 1; 0.4s; is Pf-", "crash 0"},
	} {
		w := after(t, c.hosts, productLeases+"; "+c.setup+"; "+c.fault)
		before := len(w.acknowledged)
		w.run(800 * time.Millisecond)
		// One write was in flight at the fault, so the second shows that the cluster has recovered.
		w.run(w.interval)
		if got := len(w.acknowledged) - before; w.failure != "" || w.primary() < 0 || got < 2 {
			t.Errorf("%v: %d writes were acknowledged after the fault, want at least 2\n%s%s", c, got, w.failure, w)
		}
	}
}

func TestLongDownAfterToleratesALongPause(t *testing.T) {
	after(t, "ddw", "interval 200ms; down-after 5s; 1s; pause 0; 4s; is ---; heal; 1s; is Pf-")
	after(t, "ddw", "interval 200ms; down-after 5s; 1s; pause 0; 5.5s; is -P-")
}

// A restarted host waits only for Config.Lease, so no longer lease may exist.
func TestLongDownAfterDoesNotLengthenLeases(t *testing.T) {
	w := after(t, "ddw", "down-after 5s; 2s")
	for i, h := range w.hosts {
		if got := h.out.Lease - w.now; got > lease {
			t.Errorf("host %d has a lease for %v, want at most %v", i, got, lease)
		}
	}
	if got := w.hosts[2].machine.Heartbeat(w.hosts[0].machine.self.Process).Promise; got > lease {
		t.Errorf("the witness promises %v, want at most %v", got, lease)
	}
}

// The primary relies on what a voter has promised, and not on its own setting.
func TestPrimaryLeaseEndsWithTheStatedPromise(t *testing.T) {
	for _, c := range []struct{ hosts, setup string }{{"ddw", "1s"}, {"dd", arbitrated}} {
		w := after(t, c.hosts, c.setup+"; "+productLeases)
		primary := w.hosts[0].machine
		primary.SetDownAfter(lease)
		got := primary.Step(w.time(), primary.in).Lease
		if want := promiseEnd(w.hosts[1].machine); got > want {
			t.Errorf("%s: the primary's lease ends at %v, after the replica's promise at %v", c.hosts, got, want)
		}
	}
}

func TestShorterDownAfterKeepsRunningPromises(t *testing.T) {
	w := after(t, "ddw", "interval 100ms; 3s")
	relied := w.hosts[0].out.Lease
	w.playAll("down-after 500ms; 0.3s")
	if got := w.hosts[2].machine.promisedUntil; got < relied {
		t.Errorf("the witness's promise ends at %v, before the earlier lease at %v", got, relied)
	}
}

// A host that becomes a voter has promised nothing so far. It still must not elect a primary while the leases are
// running that were granted before it had a vote.
func TestNewVoterWaitsForOutstandingLeases(t *testing.T) {
	for name, c := range map[string]struct {
		setup    string
		leaseEnd func(*world) Time
	}{
		"replica":    {"1s; isolate 1", func(w *world) Time { return w.hosts[1].out.Lease }},
		"light host": {"crash 1; light 0; 3s", func(w *world) Time { return w.leases[0].until }},
	} {
		w := after(t, "ddw", "interval 100ms; "+c.setup)
		want := c.leaseEnd(w)
		w.playAll("down-after 500ms; 0.3s")
		primary, witness := w.hosts[0].machine, w.hosts[2].machine
		witness.beginView()
		witness.promisedUntil = 0
		primary.Step(w.time(), primary.in)
		witness.Receive(w.time(), primary.Heartbeat(witness.self.Process), nil)
		if got := witness.holdOffUntil; want <= w.now || got < want {
			t.Errorf("%s: at %v the hold-off ends at %v, want it to outlast the lease at %v", name, w.now, got, want)
		}
	}
}

// A new primary reports the leases that light hosts have from its predecessor only until the light hosts have given
// them up. Otherwise the voters would sit out a whole lease period if the new primary failed too.
func TestInheritedLeasesAreOutstandingUntilTheyEnd(t *testing.T) {
	w := after(t, "ddw", productLeases+"; light 0; 1s; kill 0; 0.3s; is -P-")
	primary, witness := w.hosts[1].machine, w.hosts[2].machine.self.Process
	if got := primary.Heartbeat(witness).Outstanding; got <= lease/2 {
		t.Errorf("outstanding time with an inherited lease = %v, want most of %v", got, lease)
	}
	in := primary.in
	in.InheritedLeasesEnded = true
	primary.Step(w.time(), in)
	if got := primary.Heartbeat(witness).Outstanding; got > in.LightLease {
		t.Errorf("outstanding time after the inherited lease = %v, want at most %v", got, in.LightLease)
	}
}

// A heartbeat from an earlier view says nothing about the leases that the primary has granted since.
func TestHeartbeatOfAnEarlierViewKeepsTheHoldOff(t *testing.T) {
	w := after(t, "ddw", productLeases)
	primary, witness := w.hosts[0].machine, w.hosts[2].machine
	witness.install(witness.View.next())
	want := witness.holdOffUntil
	primary.Step(w.time(), primary.in)
	witness.Receive(w.time(), primary.Heartbeat(witness.self.Process), nil)
	if got := witness.holdOffUntil; got != want {
		t.Errorf("the hold-off ends at %v, want %v", got, want)
	}
}

// When all hosts are paused together, as on one overloaded hypervisor, nobody has failed.
func TestPauseOfAllHostsChangesNoView(t *testing.T) {
	w := after(t, "ddw", productLeases)
	want := w.hosts[0].record.View.ID()
	w.playAll("pause 0; pause 1; pause 2; 1s; heal; 1s; is Pf-")
	if got := w.hosts[0].record.View.ID(); got != want || w.failure != "" {
		t.Errorf("view after the pause = %v, want %v\n%s", got, want, w.failure)
	}
}

// A peer that sends data but no heartbeats is busy. It gets a whole lease period.
func TestBusyPeerIsSuspectedOnlyAfterALeasePeriod(t *testing.T) {
	w := after(t, "ddw", productLeases)
	replica, primary := w.hosts[1].machine, w.hosts[0].machine.self.Process
	began := replica.peer(primary).heardAt
	for !replica.Suspects(primary) && replica.now < began+2*lease {
		replica.Heard(primary, replica.now)
		replica.Step(replica.now+10*time.Millisecond, replica.in)
	}
	if got := (replica.now - began).Round(w.interval); got != lease {
		t.Errorf("the replica suspects the primary after %v, want %v", got, lease)
	}
}

// The previous process may have run another release or another setting, and have promised a whole lease period.
func TestRestartedVoterAssumesTheLongestPromise(t *testing.T) {
	w := after(t, "ddw", productLeases+"; crash 2; start 2")
	primary, witness := w.hosts[0].machine, w.hosts[2].machine
	witness.Receive(w.time(), primary.Heartbeat(witness.self.Process), nil)
	if got := promiseEnd(witness) - w.hosts[2].startedAt; got < slowLease {
		t.Errorf("the voter is ready for an election %v after its start, want at least %v", got, slowLease)
	}
}

// Once the view lists a voter's new process, that process keeps only its own short promises.
func TestPromiseOfAnEarlierProcessEndsWithItsListing(t *testing.T) {
	w := after(t, "ddw", "interval 100ms; 3s; crash 2; down-after 500ms; start 2; 0.1s")
	primary := w.hosts[0].machine
	earlier := slices.IndexFunc(primary.peers, func(p peer) bool { return p.Witness && p.Process != w.hosts[2].machine.self.Process })
	primary.View = primary.View.next()
	primary.View.Hosts[2].Identity = w.hosts[2].machine.self
	if got := primary.promisedBy(&primary.peers[earlier]); got > w.now {
		t.Errorf("the primary relies on the earlier process for %v, want no longer", got-w.now)
	}
}
