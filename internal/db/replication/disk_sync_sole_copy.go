// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"time"

	"lateral/internal/base/sleep"
)

// An acknowledged write must survive the power loss of any one host. Normally an in-sync replica
// ensures that. While the primary of several hosts has no in-sync replica that could replace it
// (view.Output.SoleCopy), it relies on its disk instead:
//
//   - A write is acknowledged only after it has been synced. Concurrent writes share a sync.
//   - Earlier writes were acknowledged because the replica had them. They are synced before the
//     view that drops the replica is stored, because a restart with that view no longer waits for
//     the replica.
//
// A failed or stalled disk must not stop the host, so the primary then acknowledges writes without
// a sync. The status of the files reports that.

// maxSyncWait is how long a primary without a replica waits for one sync. Files that are this far
// behind count as lagging.
const maxSyncWait = time.Second

// reconcileSoleCopy decides, after each step of the view state machine, whether the primary must
// sync each write because it has the only copy. When a replica returns, the primary keeps syncing
// until the view with that replica is on disk. With the older view, a restarted primary would not
// wait for the replica's writes.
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

// syncBeforeView is called without core.mu, before the hostRecord is stored. If this host holds the
// only copy of the data, it waits until all writes so far are synced, or until the disk has turned
// out to be failing or stalled.
func (s *Syncs) syncBeforeView() {
	if !s.soleCopy.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(s.core.runCtx, maxSyncWait)
	defer cancel()

	// Files.Sync would keep waiting on a full disk. A full disk can still store a vote, which must
	// not be delayed, so cancel the wait as soon as the files lag.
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
