// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"testing"

	"lateral/internal/base/cache"
)

func TestCachedKeyIsNotReadAfterTheLease(t *testing.T) {
	w := newWorld(100)
	w.grant("a")
	w.deliverAll()
	_, during := w.read("a")
	w.now += lease
	if _, after := w.read("a"); !during || after {
		t.Errorf("local read during the lease = %v, and after it = %v; want true, false", during, after)
	}
}

func TestLeaseEndsWithThePrimarys(t *testing.T) {
	w := newWorld(100)
	w.now += lease / 2
	w.holder.Renew(w.now)
	w.deliverAll()
	if w.holder.Leased(w.directory.terms.Until) {
		t.Error("Leased at the end of the primary's lease = true, want false")
	}
}

func TestNewPrimaryCommitsNothingDuringAnInheritedLease(t *testing.T) {
	w := newWorld(100)
	w.directory.End()
	w.directory.Begin(w.clock, lease, []cache.NodeID{process})
	w.now += lease
	w.reconcile()
	if got := w.directory.Barrier(); got != 0 {
		t.Errorf("Barrier at the end of the inherited lease = %d, want 0", got)
	}
}

// lapsedWorld returns a light host that has cached the keys a and b, and whose lease has expired. The key a has been
// written since.
func lapsedWorld(t *testing.T) *world {
	w := newWorld(100)
	w.grant("a")
	w.grant("b")
	w.deliverAll()
	w.now += 2 * lease
	w.reconcile()
	w.write("a", 0)
	if w.committed = len(w.log) - 1; w.directory.Barrier() < uint64(w.committed) {
		t.Fatal("the write waits for a light host without a lease")
	}
	return w
}

func TestLightHostKeepsUnchangedKeysThroughALapse(t *testing.T) {
	w := lapsedWorld(t)
	w.holder.Renew(w.now)
	w.deliverAll()
	for key, want := range map[string]bool{"a": false, "b": true} {
		if _, local := w.read(key); local != want {
			t.Errorf("%s is read locally: %v, want %v", key, local, want)
		}
	}
}

// The light host answers an invalidation from the lapse only after it has asked for its next lease. If the key were
// granted again in between, the directory would forget the new grant.
func TestLateReleaseDoesNotEndANewGrant(t *testing.T) {
	w := lapsedWorld(t)
	for range 2 {
		w.holder.Renew(w.now)
		w.deliverUp()
		w.grant("a")
		w.deliverAll()
		if _, local := w.read("a"); local && !w.directory.IsHeld("R", "a") {
			t.Fatal("a is read locally, but is not in the directory, so a write would not invalidate it")
		}
	}
	if _, local := w.read("a"); !local || !w.directory.IsHeld("R", "a") {
		t.Errorf("a is read locally: %v, and is in the directory: %v; want both", local, w.directory.IsHeld("R", "a"))
	}
}
