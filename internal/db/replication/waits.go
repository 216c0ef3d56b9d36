// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"math"

	"lateral/internal/db/replication/view"
)

// The waits of clients that depend on several parts of the order.

// AwaitRead is CommitRead for a caller that can wait.
func (o *Replicator) AwaitRead(ctx context.Context, ticket uint64) error {
	if ticket == 0 {
		return nil
	}
	result := make(chan error, 1)
	o.Reads.CommitRead(ticket, func(err error) { result <- err })
	o.Lead.flushLog()
	select {
	case err := <-result:
		return err
	case <-ctx.Done():
		return fmt.Errorf("%w: %w", errUnconfirmed, context.Cause(ctx))
	}
}

// AwaitWrites returns when all current copies have the writes that have run on this member.
func (o *Replicator) AwaitWrites(ctx context.Context) error {
	ticket := o.Reads.UncommittedAny()
	switch {
	case ticket == 0 || !o.leading.Load(): // a forwarded write returns only then
		return nil
	case ctx.Err() != nil: // as within a transaction
		return context.Cause(ctx)
	}
	return o.AwaitRead(ctx, ticket)
}

// AwaitReplicas waits until so many Replicas have those writes, or ctx ends, and returns how many are known to.
func (o *Replicator) AwaitReplicas(ctx context.Context, want int) int {
	if err := o.AwaitWrites(ctx); err != nil {
		return 0
	}
	if o.Replicas() < want {
		o.awaitView(ctx, math.MaxInt64, func() bool { return o.Replicas() >= want })
	}
	return o.Replicas()
}

// AwaitSynced waits until all answered writes are synced on so many other hosts, and with own on this one, or until ctx
// ends. It returns where they are known to be.
func (o *Replicator) AwaitSynced(ctx context.Context, own bool, others int) (isOwn bool, onOthers int) {
	if err := o.AwaitWrites(ctx); err != nil {
		return false, 0
	}
	var goal syncPoint
	o.awaitView(ctx, math.MaxInt64, func() bool {
		if epochNumber := o.View().Epoch().First; goal.EpochNumber != epochNumber || epochNumber == 0 {
			goal = o.Syncs.askForSync()
		}
		isOwn, onOthers = o.Syncs.countSynced(goal)
		return (isOwn || !own) && onOthers >= others
	})
	return isOwn, onOthers
}

// Failover hands the role of the primary over, as Failovers.Failover does. If the caller names no successor, it first
// waits for an empty write. A replica that has only just died holds that write up until it is no longer in sync, so it
// cannot be chosen. The handover would have to wait for that replica anyway.
func (o *Replicator) Failover(ctx context.Context, to view.HostID) (view.HostID, error) {
	if to == 0 && (o.Reads.Current() || o.Reads.Relays()) {
		barrierCtx, cancel := context.WithTimeout(ctx, o.config.LinkTimeout)
		defer cancel()
		o.Calls.Barrier(barrierCtx) // if it fails, the checks of the handover report why
	}
	return o.Failovers.Failover(ctx, to)
}

// afterSync ends the waits for this host's disk.
func (o *Replicator) afterSync(then *callbacks) {
	if o.followed.complete {
		o.Following.commitByPeers(then)
		o.Following.acknowledge(false, then)
	} else {
		o.Lead.advanceLocked(then)
	}
}

// awaitsMessage reports whether a client still waits for a message of a member. Of the calls only the last counts: the
// replies to earlier ones have a segment behind them, or are those of blocked commands.
func (o *Replicator) awaitsMessage(m *member) bool {
	if m.link == nil || o.closed {
		return false
	}
	if f := o.Lead.replicas[m.process]; f != nil {
		return f.awaited() && f.acked < o.Syncs.flushed
	}
	return m == o.MemberList.primary && (o.Calls.sent[o.Calls.lastID] != nil || len(o.Reads.waiting) > 0)
}
