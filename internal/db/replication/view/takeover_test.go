// SPDX-License-Identifier: Apache-2.0

package view

import (
	"testing"
	"time"
)

func (w *world) setTakeoverAfter(d time.Duration) {
	for i := range w.hosts {
		w.hosts[i].machine.SetTakeoverAfter(d)
	}
}

// The primary publishes its takeover-after setting with the membership, so that a replica with a shorter
// setting of its own does not take over early.
func TestPrimaryPutsItsWaitIntoTheView(t *testing.T) {
	w := newWorld("dd")
	w.hosts[0].machine.SetTakeoverAfter(Never)
	for _, step := range []string{"1s", "is Pf", "crash 0", "60s", "is --"} {
		w.play(step)
	}
	if w.failure != "" {
		t.Error(w.failure)
	}
}

// While takeover-after is being changed, the primary's lease must expire before the replica may take over. The
// test checks this after each message of the change.
func TestChangeOfTheWaitKeepsTheLeaseSafe(t *testing.T) {
	const short = 2 * lease
	for _, change := range [][2]time.Duration{{short, Never}, {Never, short}} {
		for messages := range 30 {
			w := newWorld("dd")
			w.setTakeoverAfter(change[0])
			w.run(lease)
			primary, replica := w.hosts[0].machine, w.hosts[1].machine
			replica.SetTakeoverAfter(short)
			primary.SetTakeoverAfter(change[1])
			w.step(0, true)
			for range messages {
				w.next()
			}
			wait := replica.View.TakeoverWait(replica.LongerWait())
			// Let the primary wake from a pause that has lasted as long as the replica waits.
			primary.now += short
			if wait == short && primary.primaryLease() > primary.now {
				t.Errorf("from %v to %v, after %d messages: the primary has a lease while the replica may have taken over", change[0], change[1], messages)
			}
		}
	}
}

func TestStoppingReplicaDoesNotTakeOverFromASilentPrimary(t *testing.T) {
	w := newWorld("dd")
	for _, step := range []string{"1s", "is Pf", "isolate 1", "3s", "stop 1", "60s"} {
		w.play(step)
	}
	if w.failure != "" {
		t.Error(w.failure)
	}
	if w.hosts[1].machine.leads() {
		t.Error("the replica has become a second primary during its shutdown")
	}
}
