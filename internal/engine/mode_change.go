// SPDX-License-Identifier: Apache-2.0

package engine

import "sync/atomic"

// A database refuses commands while a peer has its region in another mode, so that no lock is granted in
// both modes. A Loan keeps the contents meanwhile.

// modeChange holds the progress of a database's change of modes.
type modeChange struct {
	// ended is set from the departure of the last peer with another mode until FinishModeChange.
	ended atomic.Bool
	// uncompared is set while the database may hold keys that the log does not account for; see compareOnce.
	uncompared, comparing atomic.Bool
}

// NoteOtherMode records the name of a peer that has the database in another mode, or "" if there is none.
func (r *Region) NoteOtherMode(peer string) {
	if peer != "" {
		r.Local.OtherMode.Store(new(peer))
		r.modeChange.uncompared.Store(true)
	} else if r.Local.OtherMode.Swap(nil) != nil {
		r.modeChange.ended.Store(true)
	}
}

// FinishModeChange runs in housekeeping.
func (r *Region) FinishModeChange() {
	if !r.Process.Stopping.Load() {
		r.UpdateModeNotes()
	}
	if r.Replicator == nil || r.Local.OtherMode.Load() != nil {
		return
	}
	if r.modeChange.ended.Swap(false) {
		r.Replica.EndLoan()
	}
	r.compareOnce()
}

// compareOnce has the replicas compared after a change of modes. Each host has received the changes of the
// other mode on its own, so equal positions in the log do not prove that their keys are equal. A host
// that differs gets a full sync.
func (r *Region) compareOnce() {
	o := r.Replicator
	if !r.modeChange.uncompared.Load() || !o.Reads.HasLease() || o.Replicas() == 0 || r.modeChange.comparing.Swap(true) {
		return
	}
	go func() {
		defer r.modeChange.comparing.Store(false)
		if _, err := o.Comparisons.Compare(r.Process.Life, r.Name()); err == nil && r.Local.OtherMode.Load() == nil {
			r.modeChange.uncompared.Store(false)
		}
	}()
}
