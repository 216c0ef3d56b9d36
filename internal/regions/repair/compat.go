// SPDX-License-Identifier: Apache-2.0

package repair

import (
	"lateral/cache"
	"lateral/internal/cluster/mesh"
)

// The builds up to 513e499 send no coverage.

// dropRestoredForOldPeer drops what is restored if a peer of an earlier release has forgotten newer removals,
// since that cannot refuse it.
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
