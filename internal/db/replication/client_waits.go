// SPDX-License-Identifier: Apache-2.0

package replication

import (
	"context"
	"fmt"
	"math"

	"lateral/internal/db/replication/view"
)

// This file has the blocking client operations that involve several components of the Replicator.

// AwaitRead blocks until the changes that a read has seen are committed. ticket comes from
// Reads.Uncommitted. After an error, the result of the read must not be returned to the client.
func (o *Replicator) AwaitRead(ctx context.Context, ticket uint64) error {
	if ticket == 0 {
		return nil
	}
	result := make(chan error, 1)
	o.Reads.CommitRead(ticket, func(err error) { result <- err })
	finished, err := o.Lead.flushAndAwait(ctx, result)
	if !finished {
		return fmt.Errorf("%w: %w", errUnconfirmed, err)
	}
	return err
}

// AwaitWrites waits until all in-sync replicas have the writes that have run on this host.
func (o *Replicator) AwaitWrites(ctx context.Context) error {
	ticket := o.Reads.UncommittedAny()
	switch {
	case ticket == 0 || !o.leading.Load(): // a forwarded write is already committed when it returns
		return nil
	case ctx.Err() != nil: // the caller cannot wait, as within a transaction
		return context.Cause(ctx)
	}
	return o.AwaitRead(ctx, ticket)
}

// AwaitReplicas waits until at least want in-sync replicas have the writes that have run on this
// host, or until ctx is done. It returns how many replicas are known to have them.
func (o *Replicator) AwaitReplicas(ctx context.Context, want int) int {
	if err := o.AwaitWrites(ctx); err != nil {
		return 0
	}
	if o.Replicas() < want {
		o.awaitView(ctx, math.MaxInt64, func() bool { return o.Replicas() >= want })
	}
	return o.Replicas()
}

// AwaitSynced waits until all acknowledged writes are synced to disk on the given number of other
// hosts, and also on this host if own is true, or until ctx is done. It returns whether they are
// known to be synced here, and on how many other hosts.
func (o *Replicator) AwaitSynced(ctx context.Context, own bool, others int) (isOwn bool, onOthers int) {
	if err := o.AwaitWrites(ctx); err != nil {
		return false, 0
	}
	var goal syncPoint
	o.awaitView(ctx, math.MaxInt64, func() bool {
		// A sync point is valid for only one epoch, so ask again after a failover.
		if epochNumber := o.View().Epoch().First; goal.EpochNumber != epochNumber || epochNumber == 0 {
			goal = o.Syncs.askForSync()
		}
		isOwn, onOthers = o.Syncs.countSynced(goal)
		return (isOwn || !own) && onOthers >= others
	})
	return isOwn, onOthers
}

// Failover hands over the primary role; see Failovers.Failover.
//
// If the caller does not choose a successor, Failover first commits an empty write. That write
// waits until any replica that has just died is dropped from the in-sync list, so a dead replica is
// not chosen. This costs no time, because the handover would have to wait for that replica anyway.
func (o *Replicator) Failover(ctx context.Context, to view.HostID) (view.HostID, error) {
	if to == 0 && (o.Reads.HasLease() || o.Reads.Relays()) {
		barrierCtx, cancel := context.WithTimeout(ctx, o.config.LinkTimeout)
		defer cancel()
		o.Calls.Barrier(barrierCtx) // if it fails, the checks of the handover report why
	}
	return o.Failovers.Failover(ctx, to)
}

// afterSync completes the commits, replies and acknowledgements that were waiting for this host's
// disk.
func (o *Replicator) afterSync(then *callbacks) {
	if o.followed.complete {
		o.Following.commitByPeers(then)
		o.Following.acknowledge(false, then)
	} else {
		o.Lead.advanceLocked(then)
	}
}

// awaitsMessage reports whether a client is still waiting for a message from a member, so that
// probing the link for a lost packet is useful.
//
// Only the most recent call is considered. If the reply to an earlier call is lost, a later TCP
// segment reveals that to the kernel without a probe. Or else the call is a blocking command, whose
// reply is not due.
func (o *Replicator) awaitsMessage(m *member) bool {
	if m.link == nil || o.closed {
		return false
	}
	if len(m.rollCalls) > 0 {
		return true
	}
	if f := o.Lead.replicas[m.process]; f != nil {
		return f.awaited() && f.acked < o.Syncs.flushed
	}
	return m == o.MemberList.primary && (o.Calls.sent[o.Calls.lastID] != nil || len(o.Reads.waiting) > 0)
}
