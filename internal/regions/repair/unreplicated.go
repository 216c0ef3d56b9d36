// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"strconv"

	"lateral/cache"
)

// A running cluster is the truth, so a node that returns to one gives up some of what it has restored.

// dropUnreplicated is called with the first coverage of a peer. If that has gone on after this node's crash, the
// last changes in the files that it lacks are dropped: its clients have seen the data without them. A small
// peer counts too. It knows which writes it has had, and would else pass these changes on before a full copy is linked.
func (rp *Repairer) dropUnreplicated(l *link, region string, theirs *peerCoverage) {
	s := rp.restartWait.files()
	own, restored := s.Coverages[region]
	r, ok := rp.mesh.ExistingRegion(region).(PersistentRegion)
	if !ok || !restored || s.Clean || (!theirs.serving && !theirs.lossy) {
		return
	}
	if rp.supervisor.IsFilled(region) || !s.wasOutlivedBy(l, theirs) {
		return
	}
	if theirs.lacks(rp.storedName()) {
		return // it has never had all that is in these files, and says so
	}
	rp.WithdrawCoverage(region)
	since, until := s.End.Add(-2*rp.c.LinkTimeout).UnixMilli(), max(s.End.Add(staleBy).UnixMilli(), cache.Stamp{Time: own.Newest()}.UnixMilli())
	dropped := r.DropChanges(func(stamp cache.Stamp) bool {
		known := own.Writers[stamp.Node] != 0 || stamp.Node == s.Node
		last := since <= stamp.UnixMilli() && stamp.UnixMilli() <= until
		return known && last && !theirs.Covers(stamp)
	})
	rp.WithdrawCoverage(region) // again, for the rounds with other peers that have begun meanwhile
	rp.Compare()
	if dropped > 0 {
		// Remove the discarded changes from the files too. A damaged log is read only up to the damage, which
		// could restore them without the later records that discard them.
		r.CompactFiles()
		rp.c.Logger.Info("changes that had not reached the running cluster are dropped", "region", region, "keys", dropped)
	}
}

// wasOutlivedBy reports whether a process that was linked at the end of the files is the peer's, or has
// written well after that.
func (s *Stored) wasOutlivedBy(l *link, theirs *peerCoverage) bool {
	later := cache.StampAt(s.End.Add(staleBy).UnixMilli(), 0).Time
	for _, member := range s.Members {
		node, err := strconv.ParseUint(member.Node, 16, 64)
		if member.Until != 0 || err != nil {
			continue
		}
		if cache.NodeID(node) == l.process.Node || theirs.Writers[cache.NodeID(node)] > later {
			return true
		}
	}
	return false
}
