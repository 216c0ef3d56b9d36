// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"sync/atomic"

	"lateral/internal/cluster/mesh"
)

// A sync identifies differing elements by hashes of their versions, so it misses an element that
// changes between the sketch and the key lookup. At the end of the round, each side nevertheless
// adopts the other's coverage (its record of received writes). If the missed element is a
// collection, a node then claims to have received members that never reached it. It takes them for
// removed, and deletes them at its peers (denial.go). To prevent this, such a sync is repeated
// before the round ends.
//
// Under load, nearly every sync misses keys that clients are writing. That alone is no reason to
// repeat it: the log delivers the new value of a string, and addBusyCollections transfers the
// collections.

// maxRepeats limits how often one round repeats the sync of the same range.
const maxRepeats = 4

// A mergeCounter counts the frames of elements that all links apply, so that a sync can detect a concurrent merge.
type mergeCounter struct{ begun, finished atomic.Uint64 }

// mark returns the argument for a later call of activeSince.
func (m *mergeCounter) mark() uint64 { return m.finished.Load() }

// activeSince reports whether a frame was being applied at any time since the call of mark.
func (m *mergeCounter) activeSince(mark uint64) bool { return m.begun.Load() != mark }

// repeatIfMerging is called when a sync could not find all differing elements. It schedules another
// sync of the range if a concurrent merge may have changed them.
func (s *syncer) repeatIfMerging(o *outgoingSync) {
	name := o.r.Name()
	theirs := s.l.peer.knownCoverages()[name]
	if theirs == nil || s.round.repeats[o.syncRange] == maxRepeats {
		return
	}
	hiddenByMerge := (o.hiddenByMerge || s.l.peerWasMerging.Load()) && s.l.mayDeny(name)
	// If each replica may have writes that the other lacks, repeat the sync even if no merge was
	// noticed, because a missed collection member may exist on only one side.
	diverged := s.l.peer.isUnmerged() && s.rp.hasDiverged(o.r, theirs)
	if hiddenByMerge || diverged {
		s.round.repeats[o.syncRange]++
		s.round.wanted = append(s.round.wanted, o.syncRange)
	}
}

// mayDeny reports whether either side of the link may reject the other's elements of a region as
// already removed; see denial.go.
func (l *link) mayDeny(region string) bool {
	theirs := l.peer.knownCoverages()[region]
	return theirs != nil && (theirs.Restored || l.process.Persists || l.rp.persists(region) || l.rp.expectsOldData(region))
}

// hasDiverged reports whether each side may have writes that no log will deliver to the other. It
// returns false if one side is merely catching up with a running cluster.
func (rp *Repairer) hasDiverged(r mesh.Region, theirs *peerCoverage) bool {
	serving := rp.supervisor.IsFilled(r.Name())
	switch {
	case serving == theirs.serving:
		return true
	case serving && !rp.restartWait.lacksMembers():
		// This node is serving, and the peer is not. The peer may still have writes to contribute,
		// because a cluster that started empty does not know that it lacks the peer's files.
		own := rp.coveragesOf(r)[r.Name()]
		return theirs.Exceeds(&own)
	case theirs.isWhole():
		stored := rp.restartWait.files().Coverages[r.Name()]
		return stored.Exceeds(&theirs.Coverage)
	}
	return true
}
