// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"lateral/cache"
	"lateral/internal/mutant"
)

// A running cluster is the truth, so a node that returns to one gives up some of what it has restored.

// dropUnreplicated is called with the first coverage of a peer. If that has gone on after this node's crash, the
// last changes in the files that it lacks are dropped: its clients have seen the data without them.
func (m *Mesh) dropUnreplicated(l *Link, region string, theirs *peerCoverage) {
	s := &m.reunion.stored
	own, restored := s.Coverages[region]
	r, ok := m.Held(region).(PersistentRegion)
	if !ok || !restored || s.Clean || !theirs.serving {
		return
	}
	if m.isFilled(region) || !s.wasOutlivedBy(l, theirs) || mutant.Off(mutant.RunningClusterIsTheTruth) {
		return
	}
	if theirs.lacks(m.storedName()) {
		return // it has never had all that is in these files, and says so
	}
	m.WithdrawCoverage(region)
	since, until := s.End.Add(-2*m.c.LinkTimeout).UnixMilli(), max(s.End.Add(staleBy).UnixMilli(), cache.Stamp{Time: own.Newest()}.UnixMilli())
	dropped := r.DropChanges(func(stamp cache.Stamp) bool {
		known := own.Writers[stamp.Node] != 0 || stamp.Node == s.Node
		last := since <= stamp.UnixMilli() && stamp.UnixMilli() <= until
		return known && last && !theirs.Covers(stamp)
	})
	m.WithdrawCoverage(region) // again, for the rounds with other peers that have begun meanwhile
	m.Compare()
	if dropped > 0 {
		m.c.Logger.Info("changes that had not reached the running cluster are dropped", "region", region, "keys", dropped)
	}
}

// wasOutlivedBy reports whether a process that was linked at the end of the files is the peer's, or has
// written well after that.
func (s *Stored) wasOutlivedBy(l *Link, theirs *peerCoverage) bool {
	later := cache.StampAt(s.End.Add(staleBy).UnixMilli(), 0).Time
	for _, member := range s.Members {
		var node id
		if member.Until != 0 || node.UnmarshalText([]byte(member.Node)) != nil {
			continue
		}
		if node == l.peerHello.Node || theirs.Writers[cache.NodeID(node)] > later {
			return true
		}
	}
	return false
}

// dropBesideRelease drops what is restored if a peer of an earlier release has forgotten newer removals,
// since that cannot refuse it.
func (m *Mesh) dropBesideRelease(l *Link) {
	if l.peerHello.Version >= coverageVersion {
		return
	}
	end := cache.StampAt(m.reunion.stored.End.UnixMilli(), 0).Time
	for region, forgotten := range l.peerHello.forgot() {
		_, restored := m.reunion.stored.Coverages[region]
		r, ok := m.Held(region).(PersistentRegion)
		if !ok || !restored || guarded(end) >= forgotten.Removed || m.isFilled(region) {
			continue
		}
		m.WithdrawCoverage(region)
		dropped := r.DropIf(func(s cache.Stamp) bool { return guarded(s.Time) <= end })
		m.c.Logger.Info("restored elements are fetched again: a peer of an earlier release may have removed some", "region", region, "keys", dropped)
	}
}
