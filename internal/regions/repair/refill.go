// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"slices"
	"sync"

	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

// A node that has been off for longer than MaxAbsence, while its cluster went on, takes the cluster's data in place
// of its files. Their age alone does not decide: all nodes may have been off, or the files may have writes that no
// other node has. Such files are merged like any others.

// fullSyncs has the restored regions that have been emptied. Its lock is held while one is, so that no other link
// begins to fill it.
type fullSyncs struct {
	mu      sync.Mutex
	regions sync.Map // the keys are their names
}

func (f *fullSyncs) has(region string) bool {
	_, found := f.regions.Load(region)
	return found
}

// fullSyncIfOutdated is called with the first coverage of a peer, and reports whether the region's files are given up.
func (rp *Repairer) fullSyncIfOutdated(l *link, region string, theirs *peerCoverage) bool {
	r, ok := rp.mesh.ExistingRegion(region).(PersistentRegion)
	if !ok || !mesh.IsLongAbsence(rp.restartWait.files().End.UnixMilli(), rp.began.UnixMilli()) {
		return false
	}
	rp.fullSyncs.mu.Lock()
	defer rp.fullSyncs.mu.Unlock()
	if rp.fullSyncs.has(region) {
		return true
	}
	if !rp.supersedesFiles(l, region, theirs) || !r.CanFullSync() || !rp.awaitsFirstCopy(region) {
		return false
	}
	rp.fullSyncs.regions.Store(region, true)
	rp.WithdrawCoverage(region)
	r.SetFilesAside(rp.restartWait.files().End)
	r.DropChanges(func(cache.Stamp) bool { return true })
	rp.WithdrawCoverage(region) // again, for the rounds with other peers that have begun meanwhile
	rp.Compare()
	return true
}

// supersedesFiles reports whether a peer serves a later state of what this node has restored.
func (rp *Repairer) supersedesFiles(l *link, region string, theirs *peerCoverage) bool {
	s := rp.restartWait.files()
	own := s.Coverages[region]
	if !theirs.serving || l.process.Version < mesh.AgelessVersion || theirs.lacks(rp.storedName()) {
		return false
	}
	if own.Common(&theirs.Coverage) == 0 || !theirs.Exceeds(&own) {
		return false
	}
	return !own.Exceeds(&theirs.Coverage) || len(s.crashesOutlivedBy(l, region, theirs)) > 0
}

// awaitsFirstCopy reports whether a region has neither answered clients nor been compared with a full copy.
func (rp *Repairer) awaitsFirstCopy(region string) bool {
	rejoined := rp.mesh.HasRejoined()
	copied := slices.ContainsFunc(rp.peers(rp.memberList.All()), func(p *peer) bool { return p.Member.SyncedWithFullCopy(region) })
	return !rejoined && !copied && !rp.supervisor.IsFilled(region)
}
