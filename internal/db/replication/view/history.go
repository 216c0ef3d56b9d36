// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"slices"
)

// An EpochID identifies an epoch: the period in which one process is the primary.
type EpochID struct {
	First   uint64  `json:"first"` // the number of the epoch's first view
	Process Process `json:"process"`
	Forced  bool    `json:"forced,omitempty"` // the epoch began with a takeover, without a vote
}

func (a EpochID) compare(b EpochID) int {
	return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Process, b.Process), prefer(a.Forced, b.Forced))
}

// An Epoch is one entry in a view's history of primaries.
type Epoch struct {
	EpochID
	Start Position `json:"start"`           // the primary's log position when the epoch began
	Lossy bool     `json:"lossy,omitempty"` // the primary may have lacked acknowledged writes
	// Moved is set only by releases up to 5c49f551. Nothing reads it, but the checksum of a stored
	// view includes it.
	Moved bool `json:"moved,omitempty"`
}

// maxEpochs limits the epochs that a view remembers. A host that has missed more epochs gets a full
// sync.
const maxEpochs = 64

// A Position identifies the data that a host has, as a prefix of an epoch's log. The zero value
// means that the host has no data.
type Position struct {
	Epoch EpochID `json:"epoch,omitzero"`
	Index uint64  `json:"index,omitempty"` // the number of log records since the first view
	// Writes is the number of records up to Index that change data, plus the keys that the first
	// view began with.
	Writes uint64 `json:"writes,omitempty"`
	Time   uint64 `json:"time,omitempty"` // the timestamp of the newest write
	// Inexact means that the data is only close to this position, so no log can be resumed from it.
	Inexact bool `json:"inexact,omitempty"`
	// Lacking means that the position is inexact because a restart did not restore all keys.
	Lacking bool `json:"lacking,omitempty"`
}

// find returns the index of an epoch in v.Epochs, or -1.
func (v *View) find(id EpochID) int {
	if v == nil {
		return -1
	}
	return slices.IndexFunc(v.Epochs, func(e Epoch) bool { return e.EpochID == id })
}

// parent returns the index of the epoch whose log the given epoch continues, or -1 if there is none
// in v.Epochs.
func (v *View) parent(epoch int) int {
	start := v.Epochs[epoch].Start
	parent := v.find(start.Epoch)
	if start.Inexact || parent >= epoch {
		return -1
	}
	return parent
}

// Contains reports whether data at position p is a prefix of the primary's log, so that the host
// can resume from there.
//
// For example, suppose that epoch B took over from epoch A at index 10. Then the position (A, 8) is
// contained. The position (A, 12) is not, because B's records 11 and 12 are not A's.
func (v *View) Contains(p Position) bool {
	p = v.Earliest(p)
	end := uint64(math.MaxUint64)
	for i := v.find(v.Epoch()); i >= 0; i = v.parent(i) {
		if v.Epochs[i].EpochID == p.Epoch {
			return p.Index <= end && !p.Inexact
		}
		end = min(end, v.Epochs[i].Start.Index)
	}
	return false
}

// ForkPoint returns the last position that the primary's log has in common with a log that ends at p. forked is false
// unless that log continues an earlier epoch beyond the point at which a later primary took over.
func (v *View) ForkPoint(p Position) (common Position, forked bool) {
	p = v.Earliest(p)
	common.Index = math.MaxUint64
	for i := v.find(v.Epoch()); i >= 0 && !p.Inexact; i = v.parent(i) {
		e := &v.Epochs[i]
		if e.EpochID == p.Epoch {
			return common, common.Index < p.Index
		}
		if e.Start.Index < common.Index {
			common = e.Start
		}
	}
	return common, false
}

// End returns the index up to which the current primary's log includes the log of the given earlier
// epoch.
//
// If exact is false, later records of that epoch may have had an effect too. A host may have
// restarted from files that had them, or may have acknowledged them while another host took over.
func (v *View) End(earlier EpochID) (index uint64, exact bool) {
	index, exact = math.MaxUint64, true
	for i := v.find(v.Epoch()); i >= 0; i = v.parent(i) {
		e := &v.Epochs[i]
		if e.EpochID == earlier {
			return index, exact
		}
		if e.First < earlier.First {
			return 0, exact
		}
		index = min(index, e.Start.Index)
		exact = exact && !e.Forced && !e.Lossy
	}
	return 0, false
}

// Earliest returns p with its epoch replaced by the epoch that wrote its last record. A position at
// the very start of an epoch describes the same data as the position in the parent epoch, and this
// makes the two comparable.
func (v *View) Earliest(p Position) Position {
	for i := v.find(p.Epoch); i >= 0; i = v.parent(i) {
		p.Epoch = v.Epochs[i].EpochID
		if p.Inexact || p.Index > v.Epochs[i].Start.Index {
			break
		}
	}
	return p
}

// comparePositions returns a positive number if a has more of the history than b, a negative number
// if it has less, and 0 if they are equal.
func (v *View) comparePositions(a, b Position) int {
	a, b = v.Earliest(a), v.Earliest(b)
	return cmp.Or(a.Epoch.compare(b.Epoch), cmp.Compare(a.Index, b.Index), prefer(b.Lacking, a.Lacking), prefer(a.Inexact, b.Inexact))
}

// IsRelated reports whether two views descend from the same first view. Normally they then share an
// epoch. If either view has dropped its oldest epochs, a common host also counts as proof.
func (v *View) IsRelated(other *View) bool {
	if v.sharesEpoch(other) {
		return true
	}
	shortened := v.Epochs[0].First > 1 || other.Epochs[0].First > 1
	common := func(h Host) bool { return other.Host(h.ID).ID != 0 || other.HasRemoved(h.ID) }
	return shortened && (slices.ContainsFunc(v.Hosts, common) || v.Excludes(other))
}

func (v *View) sharesEpoch(other *View) bool {
	return slices.ContainsFunc(other.Epochs, func(e Epoch) bool { return v.find(e.EpochID) >= 0 })
}

// sharedWrites returns how many writes of the data at position p, which comes from v's history, the
// primary of the other view is certain to have.
//
// For example, suppose that epoch B took over from epoch A after 10 writes. Data of A with 8 writes
// shares all 8 with B, and data of A with 12 writes shares 10.
func (v *View) sharedWrites(p Position, other *View) uint64 {
	theirs := other.inheritedWrites(Position{Epoch: other.Epoch(), Writes: math.MaxUint64})
	var shared uint64
	for epoch, writes := range v.inheritedWrites(p) {
		shared = max(shared, min(writes, theirs[epoch]))
	}
	return shared
}

// inheritedWrites returns, for each epoch that the data at position p has passed through, how many
// writes of that epoch's log the data has. It ends at an epoch that began with incomplete files.
func (v *View) inheritedWrites(p Position) map[EpochID]uint64 {
	writes := map[EpochID]uint64{}
	for _, e := range slices.Backward(v.Epochs) {
		if e.EpochID != p.Epoch {
			continue
		}
		writes[p.Epoch] = p.Writes
		if e.Start.Lacking {
			break
		}
		p = Position{Epoch: e.Start.Epoch, Writes: min(p.Writes, e.Start.Writes)}
	}
	return writes
}

// canReplace reports whether this host's data, at ownPos, can be replaced by a peer's data, at
// peerPos, without losing any write. That is the case if the peer has acknowledged writes that a
// later primary started without, and this host has no write from that primary or its successors.
//
// restarted means that this host's data comes from files, which may lack part of what its previous
// process began with.
func (v *View) canReplace(peerPos, ownPos Position, restarted bool) bool {
	if peerPos.Writes <= ownPos.Writes || v.find(peerPos.Epoch) < 0 {
		return false
	}
	// Find the first epoch that began without some of the peer's writes.
	without := slices.IndexFunc(v.Epochs, func(e Epoch) bool {
		return e.First > peerPos.Epoch.First && v.comparePositions(peerPos, e.Start) > 0
	})
	if without < 0 {
		return false
	}
	// Walk back from this host's position to that epoch, and fail if any epoch on the way has added
	// a write.
	for i := v.find(ownPos.Epoch); i >= without; i = min(v.find(ownPos.Epoch), i-1) {
		if v.Epochs[i].Start.Writes != ownPos.Writes {
			return false
		}
		ownPos = v.Epochs[i].Start
	}
	// The writes that only the peer has matter only if they were acknowledged. That is possible if
	// the epoch's primary may have lacked acknowledged writes (Epoch.Lossy), or if a restart has
	// lost them since.
	first := v.Epochs[without]
	fromFiles := restarted || slices.ContainsFunc(v.Epochs[without:], func(e Epoch) bool { return e.Lossy })
	lostItsStart := fromFiles && v.comparePositions(ownPos, first.Start) < 0
	return (first.Lossy || lostItsStart) && v.comparePositions(peerPos, ownPos) > 0
}

// descendsFrom reports whether v is a successor of the given view, rather than an older view or a
// view from another branch.
func (v *View) descendsFrom(earlier *View) bool {
	switch i := v.find(earlier.Epoch()); i {
	case -1:
		return false
	case len(v.Epochs) - 1:
		return earlier.Number < v.Number
	default:
		return earlier.Number < v.Epochs[i+1].First
	}
}

// withEpoch starts a new epoch, with the given primary, in a view that is being built.
func (v *View) withEpoch(primary HostID, e Epoch) *View {
	v.Primary = primary
	v.Epochs = appendBounded(v.Epochs, e, maxEpochs)
	return v
}

// YieldsTo reports whether the host can adopt a later view before it has loaded its files. The view
// must descend from the stored one, and its primary must have every acknowledged write that those
// files could contain.
func (r *Record) YieldsTo(later *View) bool {
	if !r.continuesIn(later) {
		return false
	}
	for _, e := range later.Epochs[later.find(r.View.Epoch())+1:] {
		wasCurrent := e.First == r.View.Number+1 && r.View.IsInSync(e.Process) && !r.Voted && !r.Behind
		if e.Lossy && !wasCurrent {
			return false
		}
	}
	return true
}
