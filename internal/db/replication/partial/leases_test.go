// SPDX-License-Identifier: Apache-2.0

package partial

import (
	"testing"

	"lateral/cache"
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
