// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"sync/atomic"

	"lateral/internal/cluster/mesh"
)

// A sync finds the differing elements by hashes of their versions, so it misses an element that changes between the
// sketch and the search. At the end of the round, each side nevertheless inherits the coverage of the other. If the
// missed element is a collection, a node then claims to have had members that never reached it, and deletes them
// at its peers by a denial (denial.go). So a sync that has missed elements is repeated before the round ends.
//
// Under load nearly every sync misses keys that clients write. That alone is no reason to repeat it: the log brings
// the new value of a string, and addBusyCollections transfers the collections.

// maxRepeats limits how often one round repeats the sync of a part.
const maxRepeats = 4

// A mergeCounter counts the frames of elements that all links apply, so that a sync can detect a concurrent merge.
type mergeCounter struct{ begun, finished atomic.Uint64 }

// mark returns the argument for a later call of activeSince.
func (m *mergeCounter) mark() uint64 { return m.finished.Load() }

// activeSince reports whether a frame was being applied at any time since the call of mark.
func (m *mergeCounter) activeSince(mark uint64) bool { return m.begun.Load() != mark }

// repeatIfMerging schedules another sync of a part whose sync has missed elements, if a merge may have changed them.
func (s *syncer) repeatIfMerging(o *outgoingSync) {
	name := o.r.Name()
	theirs := s.l.peer.knownCoverages()[name]
	if theirs == nil || s.round.repeats[o.syncRange] == maxRepeats {
		return
	}
	hiddenByMerge := (o.hiddenByMerge || s.l.peerWasMerging.Load()) && s.l.mayDeny(name)
	// The first syncs of diverged replicas are repeated whatever has hidden the elements, since a missed member may
	// exist on one side only. This also covers peers of earlier releases, which do not report their merges.
	diverged := s.l.peer.isUnmerged() && s.rp.hasDiverged(o.r, theirs)
	if hiddenByMerge || diverged {
		s.round.repeats[o.syncRange]++
		s.round.wanted = append(s.round.wanted, o.syncRange)
	}
}

// mayDeny reports whether either side of the link may use its coverage of a region to deny elements.
func (l *link) mayDeny(region string) bool {
	theirs := l.peer.knownCoverages()[region]
	return theirs != nil && (theirs.Restored || l.process.Persists || l.rp.persists(region) || l.rp.expectsOldData(region))
}

// hasDiverged reports whether each side may have writes that no log brings to the other. It is false if one side
// is merely catching up with a running cluster.
func (rp *Repairer) hasDiverged(r mesh.Region, theirs *peerCoverage) bool {
	serving := rp.supervisor.IsFilled(r.Name())
	switch {
	case serving == theirs.serving:
		return true
	case serving && !rp.restartWait.lacksMembers():
		// A cluster that started empty does not know that it lacks the files of the loading peer.
		own := rp.coveragesOf(r)[r.Name()]
		return theirs.Exceeds(&own)
	case theirs.isWhole():
		stored := rp.restartWait.files().Coverages[r.Name()]
		return stored.Exceeds(&theirs.Coverage)
	}
	return true
}
