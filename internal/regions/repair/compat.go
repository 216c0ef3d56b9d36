// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"lateral/internal/base/cache"
	"lateral/internal/cluster/mesh"
)

// Releases up to 513e499 send no coverage frames, and so cannot reject restored elements that they
// have removed.

// dropRestoredForOldPeer drops the elements restored from this node's files if a peer of such an
// old release has expired tombstones that may be newer than the files. The peer would otherwise
// accept removed keys back. The keys that still exist are fetched again.
func (rp *Repairer) dropRestoredForOldPeer(l *mesh.Link) {
	if l.Version() >= coverageVersion {
		return
	}
	end := cache.StampAt(rp.restartWait.files().End.UnixMilli(), 0).Time
	for region, forgotten := range l.Forgot() {
		_, restored := rp.restartWait.files().Coverages[region]
		r, ok := rp.mesh.ExistingRegion(region).(PersistentRegion)
		if !ok || !restored || mesh.MinusClockGuard(end) >= forgotten.Removed || rp.supervisor.IsFilled(region) || rp.supervisor.IsOrdered(region) {
			continue
		}
		rp.WithdrawCoverage(region)
		dropped := r.DropIf(func(s cache.Stamp) bool { return mesh.MinusClockGuard(s.Time) <= end })
		rp.c.Logger.Info("restored keys are fetched again: a peer of an earlier release may have removed some", "region", region, "keys", dropped)
	}
}
