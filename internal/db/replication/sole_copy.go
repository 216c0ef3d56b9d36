// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
)

// An acknowledged write must survive the power loss of any one host. Normally an in-sync replica ensures that. While
// the primary of several hosts has none that could replace it (view.Output.SoleCopy), its disk takes that job:
//
//   - A write is acknowledged only after it has been synced. Concurrent writes share a sync.
//   - Earlier writes were acknowledged on the strength of the replica. They are synced before the view that drops the
//     replica is stored, because a restart with that view no longer waits for the replica.
//
// A failed or stalled disk must not stop the host, so the primary then acknowledges writes without a sync. The status
// of the files reports that.

// maxSyncWait is how long a sole copy waits for one sync. Files that are this far behind count as lagging.
const maxSyncWait = time.Second

// reconcileSoleCopy follows each step of the view rules. When a replica returns, the primary keeps syncing until that view
// is on disk, since a restart would otherwise forget the replica.
func (s *Syncs) reconcileSoleCopy(isSoleCopy, viewIsStored bool) {
	needed := isSoleCopy || (s.soleCopy.Load() && !viewIsStored)
	s.soleCopy.Store(needed && s.core.host.Files != nil)
}

// syncsAsSoleCopy reports whether commits have to wait for this host's disk although SyncAlways is off.
func (s *Syncs) syncsAsSoleCopy() bool {
	if !s.soleCopy.Load() || s.lagging {
		return false
	}
	return !s.running || s.core.reconciled.Sub(s.startedAt) <= maxSyncWait
}

// syncBeforeView is called without core.mu, before the record of the view rules is stored. On a sole copy it returns
// when all writes so far are synced, or when the disk has turned out to be failing or stalled.
func (s *Syncs) syncBeforeView() {
	if !s.soleCopy.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(s.core.runCtx, maxSyncWait)
	defer cancel()

	// Files.Sync would outwait a full disk. Such a disk can still store a vote, which must not be delayed.
	go func() {
		for ctx.Err() == nil && !s.core.filesLag() {
			sleep.For(ctx, reconcileSoon)
		}
		cancel()
	}()
	s.core.host.Files.Sync(ctx) // after an error the view is stored anyway, and the files report their fault
}

// filesLag reports whether the files have failed or are more than a second behind.
func (c *core) filesLag() bool { return c.host.FilesLag != nil && c.host.FilesLag() }
