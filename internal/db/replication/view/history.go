// SPDX-License-Identifier: Apache-2.0

package view

import (
	"cmp"
	"math"
	"slices"
)

// An EpochID names the time in which one process is the primary.
type EpochID struct {
	First   uint64  `json:"first"` // the number of its first view
	Process Process `json:"process"`
	Forced  bool    `json:"forced,omitempty"` // no ballot has decided that view
}

func (a EpochID) compare(b EpochID) int {
	return cmp.Or(cmp.Compare(a.First, b.First), cmp.Compare(a.Process, b.Process), prefer(a.Forced, b.Forced))
}

// An Epoch is a part of the history.
type Epoch struct {
	EpochID
	Start Position `json:"start"`           // of its primary when it began
	Lossy bool     `json:"lossy,omitempty"` // its primary may have lacked answered writes
	Moved bool     `json:"moved,omitempty"` // forced by a process that may be a clone
}

// maxEpochs bounds those of a view. A host that has missed more is refilled.
const maxEpochs = 64

// A Position identifies the content of a copy: the first records of an epoch's log. The zero value is no copy.
type Position struct {
	Epoch  EpochID `json:"epoch,omitzero"`
	Index  uint64  `json:"index,omitempty"`  // records since the first view
	Writes uint64  `json:"writes,omitempty"` // those of them that are changes, and the keys of the first view
	Time   uint64  `json:"time,omitempty"`   // of the newest version
	// Inexact says that the copy is only near this position, so that no log continues it.
	Inexact bool `json:"inexact,omitempty"`
	// Lacking says that it is inexact because a restart has left keys out.
	Lacking bool `json:"lacking,omitempty"`
}

// find returns the index of an epoch, or -1.
func (v *View) find(id EpochID) int {
	if v == nil {
		return -1
	}
	return slices.IndexFunc(v.Epochs, func(e Epoch) bool { return e.EpochID == id })
}

// parent returns the index of the epoch whose log another continues, or -1.
func (v *View) parent(epoch int) int {
	start := v.Epochs[epoch].Start
	parent := v.find(start.Epoch)
	if start.Inexact || parent >= epoch {
		return -1
	}
	return parent
}

// Contains reports whether the primary's log continues a position.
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

// End returns the index up to which the primary's log continues that of an epoch. Unless exact, later records of
// the epoch may have had an effect too: the files of a restart may have had them, or a fork has revoked their keys.
func (v *View) End(of EpochID) (index uint64, exact bool) {
	index, exact = math.MaxUint64, true
	for i := v.find(v.Epoch()); i >= 0; i = v.parent(i) {
		e := &v.Epochs[i]
		if e.EpochID == of {
			return index, exact
		}
		if e.First < of.First {
			return 0, exact
		}
		index = min(index, e.Start.Index)
		exact = exact && !e.Forced && !e.Lossy
	}
	return 0, false
}

// Earliest names a position by the epoch that wrote its last record.
func (v *View) Earliest(p Position) Position {
	for i := v.find(p.Epoch); i >= 0; i = v.parent(i) {
		p.Epoch = v.Epochs[i].EpochID
		if p.Inexact || p.Index > v.Epochs[i].Start.Index {
			break
		}
	}
	return p
}

// comparePositions orders copies by how much of the history they have.
func (v *View) comparePositions(a, b Position) int {
	a, b = v.Earliest(a), v.Earliest(b)
	return cmp.Or(a.Epoch.compare(b.Epoch), cmp.Compare(a.Index, b.Index), prefer(b.Lacking, a.Lacking), prefer(a.Inexact, b.Inexact))
}

// IsRelated reports whether two views stem from the same first one. Once that has been dropped from either, a
// common host shows it.
func (v *View) IsRelated(other *View) bool {
	if slices.ContainsFunc(other.Epochs, func(e Epoch) bool { return v.find(e.EpochID) >= 0 }) {
		return true
	}
	shortened := v.Epochs[0].First > 1 || other.Epochs[0].First > 1
	common := func(h Host) bool { return other.Host(h.ID).ID != 0 || other.HasRemoved(h.ID) }
	return shortened && (slices.ContainsFunc(v.Hosts, common) || slices.ContainsFunc(other.Hosts, func(h Host) bool { return v.HasRemoved(h.ID) }))
}

// canReplace reports whether a copy has answered writes with which a later primary did not begin, while another copy
// has no write of that primary or its successors. The first can then replace the second without any loss. restarted says that
// the second is from files, which may lack a part of what its earlier process began with.
func (v *View) canReplace(fuller, own Position, restarted bool) bool {
	if fuller.Writes <= own.Writes || v.find(fuller.Epoch) < 0 {
		return false
	}
	without := slices.IndexFunc(v.Epochs, func(e Epoch) bool {
		return e.First > fuller.Epoch.First && v.comparePositions(fuller, e.Start) > 0
	})
	if without < 0 {
		return false
	}
	for i := v.find(own.Epoch); i >= without; i = min(v.find(own.Epoch), i-1) {
		if v.Epochs[i].Start.Writes != own.Writes {
			return false
		}
		own = v.Epochs[i].Start
	}
	first := v.Epochs[without]
	fromFiles := restarted || slices.ContainsFunc(v.Epochs[without:], func(e Epoch) bool { return e.Lossy })
	lostItsStart := fromFiles && v.comparePositions(own, first.Start) < 0
	return (first.Lossy || lostItsStart) && v.comparePositions(fuller, own) > 0
}

// descendsFrom reports whether a view comes after another on the same branch. With contested, the step from
// that one was a takeover, which may have left answered writes behind.
func (v *View) descendsFrom(earlier *View) (descends, contested bool) {
	i := v.find(earlier.Epoch())
	switch i {
	case -1:
		return false, false
	case len(v.Epochs) - 1:
		return earlier.Number < v.Number, false
	}
	next := &v.Epochs[i+1]
	return earlier.Number < next.First, next.Forced && next.Lossy && earlier.Number+1 == next.First
}

// withEpoch makes a host the primary of a view that is being built.
func (v *View) withEpoch(primary HostID, e Epoch) *View {
	v.Primary = primary
	v.Epochs = append(v.Epochs[max(0, len(v.Epochs)+1-maxEpochs):], e)
	return v
}

// YieldsTo reports whether a view succeeds the stored one, and its primary has every answered write that this host's
// files can have.
func (r *Record) YieldsTo(later *View) bool {
	descends, _ := later.descendsFrom(r.View)
	if !descends {
		return false
	}
	for _, e := range later.Epochs[later.find(r.View.Epoch())+1:] {
		wasCurrent := e.First == r.View.Number+1 && r.View.IsCurrent(e.Process) && !r.Voted && !r.Behind
		if e.Lossy && !wasCurrent {
			return false
		}
	}
	return true
}
