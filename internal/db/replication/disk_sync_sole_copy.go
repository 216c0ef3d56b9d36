// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"

	"lateral/internal/base/sleep"
)

// Even without appendfsync always, an acknowledged write must survive the power loss of any one
// host. Normally an in-sync replica ensures that. While the primary of several hosts has no in-sync
// replica that could replace it (view.Output.SoleCopy), it relies on its disk instead:
//
//   - A write is acknowledged only after it has been synced. Concurrent writes share a sync.
//   - Earlier writes were acknowledged because the replica had them. They are synced before the
//     view that drops the replica is stored, because a restart with that view no longer waits for
//     the replica.

// reconcileSoleCopy decides, after each step of the view state machine, whether the primary must
// sync each write because it has the only copy. When a replica returns, the primary keeps syncing
// until the view with that replica is on disk. With the older view, a restarted primary would not
// wait for the replica's writes.
func (s *Syncs) reconcileSoleCopy(isSoleCopy, viewIsStored bool) {
	needed := isSoleCopy || (s.soleCopy.Load() && !viewIsStored)
	// Writes that have needed no sync so far may still be waiting for the replica.
	if needed && !s.soleCopy.Load() {
		s.safe = s.done
	}
	s.soleCopy.Store(needed && s.core.host.Files != nil)
}

// syncBeforeView is called without core.mu, before the hostRecord is stored. If this host holds the
// only copy of the data, it waits until all writes so far are synced, or until the disk has
// failed.
func (s *Syncs) syncBeforeView() {
	if !s.soleCopy.Load() {
		return
	}
	ctx, cancel := context.WithCancel(s.core.runCtx)
	defer cancel()

	// Files.Sync would keep waiting on a full disk. A full disk can still store a vote, which must
	// not be delayed, so cancel the wait as soon as the files fail.
	go func() {
		for ctx.Err() == nil && !s.core.diskStatus().Failing {
			sleep.For(ctx, reconcileSoon)
		}
		cancel()
	}()
	s.core.host.Files.Sync(ctx) // after an error the view is stored anyway, and the files report their fault
}
