// SPDX-License-Identifier: Apache-2.0

package mesh

import (
	"slices"
	"sync"

	"lateral/cache"
)

// A node that has been off for longer than MaxAbsence, while its cluster went on, takes the cluster's data in place
// of its files. Their age alone does not decide: all nodes may have been off, or the files may have writes that no
// other node has. Such files are merged like any others.

// refills has the restored regions that have been emptied. Its lock is held while one is, so that no other link
// begins to fill it.
type refills struct {
	mu      sync.Mutex
	regions sync.Map // the keys are their names
}

func (f *refills) has(region string) bool {
	_, found := f.regions.Load(region)
	return found
}

// refillIfOutdated is called with the first coverage of a peer, and reports whether the region's files are given up.
func (m *Mesh) refillIfOutdated(l *Link, region string, theirs *peerCoverage) bool {
	r, ok := m.Held(region).(PersistentRegion)
	if !ok || !isLongAbsence(m.reunion.stored.End.UnixMilli(), m.began.UnixMilli()) {
		return false
	}
	m.refills.mu.Lock()
	defer m.refills.mu.Unlock()
	if m.refills.has(region) {
		return true
	}
	if !m.supersedesFiles(l, region, theirs) || !r.Refillable() || !m.awaitsFirstCopy(region) {
		return false
	}
	m.refills.regions.Store(region, true)
	m.WithdrawCoverage(region)
	r.SetFilesAside(m.reunion.stored.End)
	r.DropChanges(func(cache.Stamp) bool { return true })
	m.WithdrawCoverage(region) // again, for the rounds with other peers that have begun meanwhile
	m.Compare()
	return true
}

// supersedesFiles reports whether a peer serves a later state of what this node has restored.
func (m *Mesh) supersedesFiles(l *Link, region string, theirs *peerCoverage) bool {
	s := &m.reunion.stored
	own := s.Coverages[region]
	if !theirs.serving || l.peerHello.Version < agelessVersion || theirs.lacks(m.storedName()) {
		return false
	}
	if own.Common(&theirs.Coverage) == 0 || !theirs.Exceeds(&own) {
		return false
	}
	return !own.Exceeds(&theirs.Coverage) || (!s.Clean && s.wasOutlivedBy(l, theirs))
}

// awaitsFirstCopy reports whether a region has neither answered clients nor been compared with a full copy.
func (m *Mesh) awaitsFirstCopy(region string) bool {
	m.mu.Lock()
	rejoined := !m.joined.IsZero()
	m.mu.Unlock()
	copied := slices.ContainsFunc(m.roster.All(), func(p *Member) bool { return p.donated(region) })
	return !rejoined && !copied && !m.isFilled(region)
}
